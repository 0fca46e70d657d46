import type { Command, EditorState } from "prosemirror-state";
import { isInTable } from "prosemirror-tables";
import type { EditorView } from "prosemirror-view";
import { useRef, useState } from "react";
import type { ReactNode } from "react";
import { insertPictures } from "driftwood-sync/prosemirror";
import { isSuggesting } from "driftwood-sync/suggestions";
import { Dialog } from "../components/dialog";
import { Icon } from "../components/icon";
import type { IconName } from "../components/icon";
import { FORMATS, linkAt, setLink, TABLE_TOOLS } from "./commands";
import { isSafeLink } from "./schema";

/** The formatting buttons. A link opens only from here, where its real address is visible. */
export function FormatBar({
  view,
  state,
  children,
}: {
  view: EditorView;
  state: EditorState;
  children: ReactNode;
}): ReactNode {
  const picker = useRef<HTMLInputElement>(null);
  const [isLinking, setIsLinking] = useState(false);
  const href = linkAt(state);
  // The table's tools stay while the caret is elsewhere, so that a click into a cell does not shift the text.
  const hasTable = isInTable(state) || state.doc.children.some(({ type }) => type.name === "table");
  const run = (command: Command): void => {
    command(view.state, (transaction) => view.dispatch(transaction));
    view.focus();
  };
  const closeDialog = (): void => {
    setIsLinking(false);
    view.focus();
  };
  return (
    <div className="format-bar" role="group" aria-label="Formatting" inert={!view.editable}>
      {FORMATS.map(({ label, icon, isActive, toggle }) => (
        <Tool key={label} label={label} icon={icon} pressed={isActive(state)} onClick={() => run(toggle)} />
      ))}
      <Tool label="Link" icon="link" onClick={() => setIsLinking(true)} />
      {!isSuggesting(state) && <Tool label="Insert a picture" icon="picture" onClick={() => picker.current?.click()} />}
      <input
        ref={picker}
        type="file"
        accept="image/*"
        multiple
        hidden
        onChange={({ target }) => {
          void insertPictures(view, [...target.files!]);
          target.value = "";
          view.focus();
        }}
      />
      {hasTable &&
        !isSuggesting(state) &&
        Object.entries(TABLE_TOOLS).map(([label, command]) => (
          <button
            key={label}
            type="button"
            className="button bare tool"
            disabled={!isInTable(state)}
            onClick={() => run(command)}
          >
            {label}
          </button>
        ))}
      {isSafeLink(href) && (
        <a href={href} target="_blank" rel="noopener noreferrer">
          Open {href}
        </a>
      )}
      {children}
      {isLinking && (
        <LinkDialog
          initial={isSafeLink(href) ? href : ""}
          onApply={(address) => run(setLink(address))}
          onClose={closeDialog}
        />
      )}
    </div>
  );
}

function Tool({
  label,
  icon,
  pressed,
  onClick,
}: {
  label: string;
  icon: IconName;
  pressed?: boolean;
  onClick: () => void;
}): ReactNode {
  return (
    <button
      type="button"
      className="button bare square"
      aria-label={label}
      title={label}
      aria-pressed={pressed}
      onMouseDown={(event) => event.preventDefault()}
      onClick={onClick}
    >
      <Icon name={icon} />
    </button>
  );
}

function LinkDialog({
  initial,
  onApply,
  onClose,
}: {
  initial: string;
  onApply: (href: string) => void;
  onClose: () => void;
}): ReactNode {
  const [href, setHref] = useState(initial);
  return (
    <Dialog title="Link" onClose={onClose}>
      <form method="dialog" className="dialog-form" onSubmit={() => onApply(href)}>
        <input
          className="field"
          inputMode="url"
          aria-label="Address"
          placeholder="https://"
          value={href}
          onChange={({ target }) => setHref(target.value.trim())}
        />
        <p>Start with https://, http:// or mailto:. An empty address removes the link.</p>
        <button className="button primary" disabled={href !== "" && !isSafeLink(href)}>
          Apply
        </button>
      </form>
    </Dialog>
  );
}
