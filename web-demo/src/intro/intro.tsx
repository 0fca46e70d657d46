/** The first view: one page on two devices, a switch for the network, and the code behind it. */
import { useState } from "react";
import type { ReactNode } from "react";
import { useSnapshot, useStatus } from "driftwood-sync/react";
import { Icon } from "../components/icon";
import { addressOf } from "../settings";
import { relayTrouble } from "../words";
import { DeviceView } from "./device-view";
import { cutNetwork, play } from "./devices";
import type { Devices, Step } from "./devices";
import "./intro.css";

export { openDevices } from "./devices";

const CODE: readonly { step?: Step; title: string; lines: string }[] = [
  {
    title: "Open one page on two devices",
    lines: `const device = (namespace) =>
  open(page, { relay, namespace });
const laptop = await device("laptop");
const phone = await device("phone");`,
  },
  { step: "cut", title: "Cut the network", lines: "laptop.offline(true);\nphone.offline(true);" },
  {
    step: "edit",
    title: "Edit both copies",
    lines: `laptop.text("page").insert(36, "early ");\nphone.text("page").insert(58, "north ");`,
  },
  { step: "merge", title: "Reconnect to merge", lines: "laptop.offline(false);\nphone.offline(false);" },
];

export function Intro({ devices }: { devices: Devices }): ReactNode {
  const [laptop, phone] = devices;
  const { state, switchedOff, refusal } = useStatus(laptop.doc);
  const isSame = useSnapshot(laptop.doc.text("page")) === useSnapshot(phone.doc.text("page"));
  const [step, setStep] = useState<Step>();
  const isPlaying = step === "cut" || step === "edit";

  const outcome = (): string => {
    if (switchedOff) return isSame ? "The network is cut. Type on both devices." : "The two copies now differ.";
    if (refusal) return `${relayTrouble(refusal).title}, so these devices cannot sync. The notebook still works.`;
    if (state === "offline" || state === "local")
      return "No relay is in reach, so these devices cannot sync. The notebook still works.";
    if (step !== "merge") return "Or type on either device, and watch the other.";
    return isSame ? "Merged. Both devices have every edit." : "Merging…";
  };
  return (
    <main className="intro">
      <header className="intro-head">
        <img src="icon.svg" alt="" width={28} height={28} />
        <strong>Driftwood</strong>
        <a className="button" href={addressOf("shared")}>
          Open the notebook
          <Icon name="right" />
        </a>
      </header>
      <h1>Edit offline. Merge without conflicts.</h1>
      <div className="controls">
        <button
          type="button"
          className="button primary"
          aria-disabled={isPlaying}
          onClick={() => {
            if (!isPlaying) play(devices, setStep).catch(reportError);
          }}
        >
          Edit both offline, then merge
        </button>
        <button
          type="button"
          className="switch"
          role="switch"
          aria-checked={switchedOff}
          onClick={() => {
            cutNetwork(devices, !switchedOff);
            if (!isPlaying) setStep(switchedOff ? "merge" : undefined);
          }}
        >
          <span className="track" />
          Cut the network
        </button>
        <p role="status">{outcome()}</p>
      </div>
      <div className="devices">
        <DeviceView device={laptop} devices={devices} />
        <div className="wire" data-connected={state === "online"}>
          <span>
            <Icon name={state === "online" ? "relay" : "close"} />
            Relay
          </span>
        </div>
        <DeviceView device={phone} devices={devices} />
      </div>
      <ol className="code" aria-label="The code">
        {CODE.map(({ title, lines, ...part }) => (
          <li key={title} aria-current={step !== undefined && part.step === step ? "step" : undefined}>
            <h2>{title}</h2>
            <code>
              {lines.split(/("[^"]*"|true|false)/).map((token, at) => (at % 2 ? <b key={at}>{token}</b> : token))}
            </code>
          </li>
        ))}
      </ol>
    </main>
  );
}
