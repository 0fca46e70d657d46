import type { PageStatus } from "../page-status";
import { connectionWords, waitingWords } from "../words";

/** Whether a relay can be reached, and how many changes wait for one. */
export function Connection({ status, switchedOff }: { status: PageStatus; switchedOff: boolean }) {
  const [count, noun] = waitingWords(status);
  return (
    <div className="connection" data-state={switchedOff ? "off" : status.state}>
      <i />
      <span role="status" aria-label="Connection">
        {connectionWords(status.state, switchedOff)}
      </span>
      {status.unsaved + status.unsentNotes > 0 && <span className="waiting">{count} <span className="noun">{noun} </span>waiting</span>}
    </div>
  );
}
