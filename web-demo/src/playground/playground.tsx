import { Fragment } from "react";
import type { ReactNode } from "react";
import { Icon } from "../components/icon";
import { useStore } from "../hooks";
import { DeviceView } from "./device-view";
import { LinkView } from "./link-view";
import type { Network } from "./network";
import { Tour } from "./tour";

/** The playground page: a short tour above the devices and their links. */
export function Playground({ network }: { network: Network }): ReactNode {
  useStore(network.revision);
  return (
    <main className="playground">
      <header className="masthead">
        <img src="icon.svg" alt="" width={40} height={40} />
        <div>
          <h1>Edit offline, merge later</h1>
          <p>Three devices share one document. The engine is real; only the network is simulated.</p>
        </div>
        <a className="button bare" href={`./${location.search}`}>
          <Icon name="back" />
          Back to the notes
        </a>
      </header>
      <Tour network={network} />
      <div className="network">
        {network.devices.map((device, index) => (
          <Fragment key={device.name}>
            <DeviceView network={network} device={device} />
            {network.links[index] && <LinkView network={network} link={network.links[index]} />}
          </Fragment>
        ))}
      </div>
      <div className="explanations">
        <section>
          <h2>Version vectors count changes</h2>
          <p>Each device counts the changes that it has from every device. Equal vectors mean identical documents.</p>
        </section>
        <section>
          <h2>Only the difference travels</h2>
          <p>
            Neighbours compare vectors and send what is missing. The phone passes on what it learns. This is called
            gossip.
          </p>
        </section>
        <section>
          <h2>Every type has a merge rule</h2>
          <p>
            Text keeps all insertions, and counters add up. A single value shows the latest write and keeps the others
            as a conflict.
          </p>
        </section>
      </div>
    </main>
  );
}
