import type { ReactNode } from "react";
import { Icon } from "../components/icon";
import type { Device, Network } from "./network";
import { PackingList } from "./packing-list";

const DAYS = ["Fri", "Sat", "Sun"];
const ICONS = { Laptop: "laptop", Phone: "device", Tablet: "tablet" } as const;

interface Props {
  network: Network;
  device: Device;
}

/** One device: its copy of a text, a counter and a single value, above its version vector. */
export function DeviceView({ network, device }: Props): ReactNode {
  const { name, doc } = device;
  const missing = network.missing(device);
  const tickets = doc.counter("tickets");
  const [chosen, ...others] = doc.map("plan").conflicts("day");
  const conflicts = others
    .filter(({ value }) => value !== chosen?.value)
    .map(({ replica, value }) => `${network.ownerOf(replica)} chose ${value}`);
  return (
    <section className="device" data-device={name} aria-label={name}>
      <header>
        <Icon name={ICONS[name]} />
        <h2>{name}</h2>
        <span className={missing > 0 ? "state behind" : "state"}>
          {missing > 0 ? `${missing} behind` : "Up to date"}
        </span>
      </header>
      <PackingList network={network} device={device} />
      <div className="row" role="group" aria-label="Tickets">
        Tickets
        <div className="segments">
          <button type="button" aria-label="Remove a ticket" onClick={() => tickets.add(-1)}>
            −
          </button>
          <b>{tickets.value}</b>
          <button type="button" aria-label="Add a ticket" onClick={() => tickets.add(1)}>
            +
          </button>
        </div>
      </div>
      <div className="row" role="group" aria-label="Leave on">
        Leave on
        <div className="segments">
          {DAYS.map((day) => (
            <button
              key={day}
              type="button"
              aria-pressed={day === chosen?.value}
              onClick={() => doc.map("plan").set("day", day)}
            >
              {day}
            </button>
          ))}
        </div>
      </div>
      <p className="conflict">{conflicts.length > 0 && `Conflict: ${conflicts.join(", ")}. Pick a day.`}</p>
      <VersionVector network={network} device={device} />
    </section>
  );
}

function VersionVector({ network, device }: Props): ReactNode {
  return (
    <div className="vector" role="group" aria-label="Version vector">
      <h3 className="heading">Version vector</h3>
      <dl>
        {network.devices.map((author) => {
          const [held, total] = [network.count(device, author), network.count(author, author)];
          return (
            // A new key restarts the highlight animation.
            <div key={`${author.name} ${held}`} data-device={author.name} data-behind={held < total}>
              <dt>{author.name}</dt>
              <dd>
                {held}
                {held < total && <small> of {total}</small>}
              </dd>
            </div>
          );
        })}
      </dl>
    </div>
  );
}
