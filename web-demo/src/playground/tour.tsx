import { useState } from "react";
import type { ReactNode } from "react";
import type { LinkMode, Network } from "./network";

const STEPS = ["Go offline", "Edit", "Reconnect", "Merged"];

interface Stage {
  /** An index into `STEPS`. */
  readonly step: number;
  readonly text: string;
  readonly action: string;
  readonly run: () => void;
}

/** Explains the network's current state and offers the next step. It also follows a visitor who uses the controls directly. */
export function Tour({ network }: { network: Network }): ReactNode {
  const [hasDiverged, setHasDiverged] = useState(false);
  const { step, text, action, run } = stageOf(network, hasDiverged);
  if (step === 2 && !hasDiverged) setHasDiverged(true);
  return (
    <section className="tour" aria-label="Tour">
      <ol>
        {STEPS.map((name, index) => (
          <li key={name} aria-current={index === step ? "step" : undefined}>
            {name}
          </li>
        ))}
      </ol>
      <p role="status">{text}</p>
      <button type="button" className="button primary" onClick={run}>
        {action}
      </button>
    </section>
  );
}

function stageOf(network: Network, hasDiverged: boolean): Stage {
  const setLinks = (mode: LinkMode) => (): void => network.links.forEach((link) => network.setMode(link, mode));
  if (network.links.some(({ mode }) => mode === "Cut")) {
    return network.converged
      ? {
          step: 1,
          text: "A device without a link keeps working. Type on any of them, or let the tour do it.",
          action: "Edit on every device",
          run: () => editEverywhere(network),
        }
      : {
          step: 2,
          text: "The copies differ now, and their version vectors show what each one is missing.",
          action: "Reconnect slowly",
          run: setLinks("Slow"),
        };
  }
  if (!hasDiverged) {
    return {
      step: 0,
      text: "Type on one device, and the others follow. Then take the network away.",
      action: "Cut both links",
      run: setLinks("Cut"),
    };
  }
  return network.converged
    ? {
        step: 3,
        text: "The vectors are equal, so the copies are identical. No edit was lost.",
        action: "Cut the links again",
        run: setLinks("Cut"),
      }
    : {
        step: 2,
        text: "The missing changes are on their way. Watch the vectors catch up.",
        action: "Speed up the links",
        run: setLinks("Fast"),
      };
}

function editEverywhere({ devices: [laptop, phone, tablet] }: Network): void {
  laptop.doc.text("packing").insert(0, "warm boots\n");
  for (const [{ doc }, item] of [
    [phone, "compass"],
    [tablet, "rain jacket"],
  ] as const) {
    doc.text("packing").insert(doc.text("packing").length, `\n${item}`);
    doc.counter("tickets").add(1);
  }
  laptop.doc.map("plan").set("day", "Fri");
  tablet.doc.map("plan").set("day", "Sat");
}
