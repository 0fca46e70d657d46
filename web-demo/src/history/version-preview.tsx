/** A version from the relay, as it looked, with the changes since the version before it. */
import { EditorView as CodeView } from "@codemirror/view";
import { diffWordsWithSpace } from "diff";
import { EditorState } from "prosemirror-state";
import { EditorView as PageView } from "prosemirror-view";
import { useLayoutEffect, useRef, useState } from "react";
import type { ReactNode } from "react";
import type { Doc } from "driftwood-sync";
import type { PastDoc, VersionChange } from "driftwood-sync/history";
import { showDiff as showTextDiff } from "driftwood-sync/history/codemirror";
import { showDiff as showPageDiff } from "driftwood-sync/history/prosemirror";
import { useDiff, useVersion } from "driftwood-sync/history/react";
import { nodeOf, pictures } from "driftwood-sync/prosemirror";
import { plainText } from "../content";
import type { Content, NoteKind } from "../content";
import { lineDirections } from "../line-directions";
import { markdown } from "../markdown";
import { schema } from "../rich-text/schema";
import { explain } from "./failures";
import { User } from "./user";

const NO_CHANGES: readonly VersionChange[] = [];
const DIFF_TIMEOUT_MS = 200;

export function VersionPreview({
  doc,
  kind,
  id,
  previousId,
}: {
  doc: Doc;
  kind: NoteKind;
  id: string;
  previousId: string | undefined;
}): ReactNode {
  const [showsChanges, setShowsChanges] = useState(true);
  const after = useVersion(doc, id);
  const before = useVersion(doc, showsChanges ? previousId : undefined);
  const diff = useDiff(doc, previousId, showsChanges ? id : undefined);
  const requests = [after, before, diff];
  const error = requests.find((request) => request.error)?.error;
  const past = error || requests.some(({ loading }) => loading) ? undefined : after.data;
  const changes = diff.data ?? NO_CHANGES;
  // The map "authors" is the demo's own bookkeeping.
  const users = new Set(changes.flatMap(({ path, user }) => (user === undefined || path[0] === "authors" ? [] : user)));

  const fields = (select: (content: Content) => Content, className: string): ReactNode => {
    const now = plainText(select(past?.toJSON() ?? {}));
    const then = showsChanges ? plainText(select(before.data?.toJSON() ?? {})) : now;
    return (now !== "" || then !== "") && <p className={`comparison ${className}`}>{markWords(then, now) ?? now}</p>;
  };
  return (
    <>
      <div className="legend">
        <label>
          <input type="checkbox" checked={showsChanges} onChange={(event) => setShowsChanges(event.target.checked)} />
          Show changes
        </label>
        <span className="users">
          {[...users].sort().map((user) => (
            <User key={user} user={user} />
          ))}
        </span>
      </div>
      {error && (
        <p className="comparison" role="alert">
          This version did not load. {explain(error)}
        </p>
      )}
      {!error && !past && <p className="comparison">Loading…</p>}
      {past && (
        <div className="past">
          {fields(({ meta = null }) => ({ meta }), "past-title")}
          {fields(({ tags = null }) => ({ tags }), "")}
          <PastText doc={doc} kind={kind} after={past} before={before.data} changes={changes} />
          {fields(({ todos = null }) => ({ todos }), "")}
        </div>
      )}
    </>
  );
}

/** The text `to`, with the words marked that differ from `from`. Returns `undefined` if the comparison takes too long. */
function markWords(from: string, to: string): ReactNode[] | undefined {
  return diffWordsWithSpace(from, to, { timeout: DIFF_TIMEOUT_MS })?.map(({ added, removed, value }, index) =>
    added ? <ins key={index}>{value}</ins> : removed ? <del key={index}>{value}</del> : value,
  );
}

interface TextProps {
  doc: Doc;
  kind: NoteKind;
  after: PastDoc;
  before: PastDoc | undefined;
  changes: readonly VersionChange[];
}

/** A read-only editor of the note's kind. */
function PastText({ doc, kind, after, before, changes }: TextProps): ReactNode {
  const parent = useRef<HTMLDivElement>(null);
  useLayoutEffect(() => {
    const text = after.text(kind === "page" ? "page" : "body");
    const view =
      kind === "page"
        ? new PageView(parent.current, {
            state: EditorState.create({
              doc: nodeOf(schema, text),
              plugins: [showPageDiff({ changes, before: before?.text("page"), after: text }), pictures(doc)],
            }),
          })
        : new CodeView({
            parent: parent.current!,
            doc: text.toString(),
            extensions: [
              showTextDiff({ changes, after: text }),
              markdown(),
              CodeView.lineWrapping,
              lineDirections(),
              CodeView.contentAttributes.of({ "aria-label": "Text of this version" }),
            ],
          });
    return () => view.destroy();
  }, [doc, kind, after, before, changes]);
  return <div className="past-text" ref={parent} />;
}
