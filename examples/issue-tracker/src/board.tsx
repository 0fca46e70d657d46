/** The board: a live query over the summaries, which needs no open document. */
import { eq, inArray, useLiveQuery } from "@tanstack/react-db";
import { useStored, useWorkspaceStatus } from "driftwood-sync/react";
import { type ReactNode, useState } from "react";
import { PREFIX } from "../shared/issue.ts";
import { BulkEdit } from "./bulk-edit.tsx";
import { Columns, NO_FILTER, Toolbar } from "./layout.tsx";
import { user } from "./session.ts";
import { createIssue, documents, issues } from "./store.ts";
import { Trash } from "./trash.tsx";

export function Board({ openId, onOpen }: { openId?: string; onOpen: (id: string) => void }): ReactNode {
  const [filter, setFilter] = useState(NO_FILTER);
  const { search, assignee, label } = filter;

  const { data: rows } = useLiveQuery(
    (builder) => {
      let query = builder.from({ issue: issues });
      // `ilike` would take % and _ for wildcards.
      if (search) query = query.fn.where(({ issue }) => issue.title.toLowerCase().includes(search.toLowerCase()));
      if (assignee) query = query.where(({ issue }) => eq(issue.assignee, assignee));
      if (label) query = query.where(({ issue }) => inArray(label, issue.labels));
      return query.orderBy(({ issue }) => issue.created, "desc");
    },
    [search, assignee, label],
  );

  return (
    <div className="board">
      <Toolbar filter={filter} onFilter={setFilter} onCreate={createIssue} />
      {user.isMember && <BulkEdit ids={rows.map(({ id }) => id)} />}
      {rows.length === 0 ? (
        <Empty />
      ) : (
        <Columns rows={rows} openId={openId} onOpen={onOpen} note={(id) => <OnlineOnly id={id} />} />
      )}
      {user.isMember && <Trash />}
    </div>
  );
}

function OnlineOnly({ id }: { id: string }): ReactNode {
  const isStored = useStored(documents, PREFIX + id);
  // The collection shows a new issue a moment before the workspace has it.
  return !isStored && documents.has(PREFIX + id) && <span className="online-only">Online only</span>;
}

/** An empty board may still be loading, so the workspace's status chooses the message. */
function Empty(): ReactNode {
  const { loaded, state, progress, documents: count } = useWorkspaceStatus(documents);
  let message = user.isMember ? "There are no issues yet." : "Nothing is shared with you.";
  if (!loaded && state === "offline") message = "Connect once to download the issues.";
  else if (!loaded || progress) message = "Loading…";
  else if (count > 0) message = "No issue matches the filters.";
  return <p className="empty">{message}</p>;
}
