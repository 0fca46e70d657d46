import { useEffect, useRef, useState } from "react";
import type { ReactNode } from "react";
import type { Doc } from "driftwood-sync";
import { Avatar } from "../components/avatar";
import { leaveFocusToPane } from "../focus";
import type { Identity } from "../identity";
import { AbsenceTracker } from "./absence";
import type { Activity } from "./activity";
import type { ReadMarks } from "./read-marks";
import { Time } from "./time";

const PHRASES_MAX = 6;

/** Who changed what in a note while the user was offline or elsewhere. */
export function WhileAway({ doc, marks, self }: { doc: Doc; marks: ReadMarks; self: Identity }): ReactNode {
  const [missed, setMissed] = useState<readonly Activity[]>([]);
  const tracker = useRef<AbsenceTracker>(null);
  useEffect(() => {
    const started = (tracker.current = new AbsenceTracker(doc, marks, self, setMissed));
    return () => started.stop();
  }, [doc, marks, self]);

  if (missed.length === 0) return null;
  return (
    <section className="away" aria-label="While you were away">
      <header>
        <h2>While you were away</h2>
        <button
          type="button"
          className="button bare tool"
          onClick={({ currentTarget }) => {
            leaveFocusToPane(currentTarget);
            tracker.current?.dismiss();
          }}
        >
          Mark as read
        </button>
      </header>
      {missed.map(({ author, time, phrases }) => (
        <div key={author.person || author.name} className="activity">
          <Avatar name={author.name} colour={author.colour} />
          <p>
            <bdi>{author.name}</bdi> {time > 0 && <Time ms={time} />}
          </p>
          <ul aria-label={`Changes by ${author.name}`}>
            {phrases.slice(0, PHRASES_MAX).map((phrase) => (
              <li key={phrase}>{phrase}</li>
            ))}
            {phrases.length > PHRASES_MAX && <li>and {phrases.length - PHRASES_MAX} more</li>}
          </ul>
        </div>
      ))}
    </section>
  );
}
