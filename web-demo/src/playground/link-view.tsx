import type { ReactNode } from "react";
import type { Link, LinkMode, Network } from "./network";

const MODES: readonly LinkMode[] = ["Fast", "Slow", "Cut"];

/** A link with its controls and the deltas in flight. */
export function LinkView({ network, link }: { network: Network; link: Link }): ReactNode {
  const [left, right] = link.ends;
  return (
    <div className="link" data-mode={link.mode} role="group" aria-label={`Link between ${left.name} and ${right.name}`}>
      <div className="wire" aria-hidden="true">
        {[...link.inFlight].map(
          ({ id, from, delta, latencyMs }) =>
            delta && (
              <span
                key={id}
                className={from === left ? "packet" : "packet reverse"}
                data-device={from.name}
                style={{ animationDuration: `${latencyMs}ms` }}
              >
                {delta.length} B
              </span>
            ),
        )}
      </div>
      <div className="segments">
        {MODES.map((mode) => (
          <button
            key={mode}
            type="button"
            aria-pressed={mode === link.mode}
            onClick={() => network.setMode(link, mode)}
          >
            {mode}
          </button>
        ))}
      </div>
    </div>
  );
}
