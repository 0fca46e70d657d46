/** Turns a connection's running byte totals into a chart of the last minute. */
import type { Doc } from "../types.js";
import { type Content, element, formatBytes, note, table } from "./dom.js";

export const SAMPLE_INTERVAL_MS = 1_000;
const SAMPLES = 60;

type Traffic = ReturnType<Doc["stats"]>["traffic"];

interface Sample {
  readonly sent: number;
  readonly received: number;
}

export class TrafficChart {
  #samples: Sample[] = Array.from({ length: SAMPLES }, () => ({ sent: 0, received: 0 }));
  #total: Sample | undefined;

  /** Records a sample, and returns the chart and the totals. */
  sample({ relay, tabs }: Traffic): Content[] {
    const total = { sent: relay.sentBytes + tabs.sentBytes, received: relay.receivedBytes + tabs.receivedBytes };
    const before = this.#total ?? total;
    this.#total = total;
    this.#samples = [
      ...this.#samples.slice(1),
      { sent: total.sent - before.sent, received: total.received - before.received },
    ];

    const peak = Math.max(...this.#samples.map(({ sent, received }) => sent + received));
    const bar = (sample: Sample, direction: keyof Sample): HTMLElement => {
      const part = element("i", direction);
      part.style.height = `${(100 * sample[direction]) / (peak || 1)}%`;
      return part;
    };
    const links = [
      { name: "Relays", ...relay },
      { name: "Other tabs", ...tabs },
    ];
    return [
      element(
        "div",
        "chart",
        ...this.#samples.map((sample) => element("span", "", bar(sample, "sent"), bar(sample, "received"))),
      ),
      note(`Last minute, all documents. Peak: ${formatBytes(peak)}/s`),
      ...table(["Link", "Sent", "Received"], links, ({ name, sentBytes, receivedBytes }) => [
        name,
        element("span", "sent", formatBytes(sentBytes)),
        element("span", "received", formatBytes(receivedBytes)),
      ]),
    ];
  }
}
