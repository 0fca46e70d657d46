import coastUrl from "../coast.svg";
import { addressOf } from "../settings";
import { Icon } from "./icon";

interface Props {
  shared: boolean;
  onNew: () => void;
  onExample: () => void;
}

/** The start page of an empty notebook. */
export function Welcome({ shared, onNew, onExample }: Props) {
  return (
    <div className="message">
      <img className="cover" src={coastUrl} alt="" width={700} height={190} />
      <h1>Notes that stay afloat</h1>
      <p>
        What you write is kept in this browser first, so it works on a train, in a cellar or while the server is down.
        {shared
          ? " As soon as a relay is in reach, it is shared with everyone who opens this notebook, letter by letter."
          : " Every tab of this browser that opens this notebook shares it, letter by letter."}
      </p>
      <p>
        Open a second window and type in both, or <a href={addressOf("intro")}>see two devices merge</a>.
      </p>
      <div className="actions">
        <button type="button" className="button primary" onClick={onExample}>
          Start with an example
        </button>
        <button type="button" className="button" onClick={onNew}>
          <Icon name="add" />
          Write the first note
        </button>
      </div>
    </div>
  );
}
