/** The parts of the page that the preview and the live app share. They import nothing that waits for the workspace. */
import type { ReactNode } from "react";
import { LABELS, STATES, type Summary } from "../shared/issue.ts";
import { MEMBERS, nameOf } from "../shared/users.ts";
import { user } from "./session.ts";

export type Row = Summary & { id: string };
export type Filter = { search: string; assignee: string; label: string };
export const NO_FILTER: Filter = { search: "", assignee: "", label: "" };

/** In this file, a control without its callback is disabled. */
export function HeaderBar({
  state,
  status,
  isOffline = false,
  onOffline,
  onSignOut,
}: {
  state: string;
  status: string;
  isOffline?: boolean;
  onOffline?: (isOffline: boolean) => void;
  onSignOut?: () => void;
}): ReactNode {
  return (
    <header>
      <h1>Issues</h1>
      <output aria-label="Sync status" data-state={state}>
        {status}
      </output>
      <label>
        <input
          type="checkbox"
          checked={isOffline}
          disabled={!onOffline}
          onChange={({ target }) => onOffline?.(target.checked)}
        />{" "}
        Work offline
      </label>
      <span>
        {user.name}{" "}
        <button disabled={!onSignOut} onClick={onSignOut}>
          Sign out
        </button>
      </span>
    </header>
  );
}

export function Toolbar({
  filter,
  onFilter,
  onCreate,
}: {
  filter: Filter;
  onFilter?: (filter: Filter) => void;
  onCreate?: (title: string) => void;
}): ReactNode {
  const field = (
    name: keyof Filter,
  ): { value: string; disabled: boolean; onChange: (event: { target: { value: string } }) => void } => ({
    value: filter[name],
    disabled: !onFilter,
    onChange: ({ target }) => onFilter?.({ ...filter, [name]: target.value }),
  });
  return (
    <div className="toolbar">
      <input type="search" aria-label="Search titles" placeholder="Search titles" {...field("search")} />
      <select aria-label="Filter by assignee" {...field("assignee")}>
        <option value="">Anyone</option>
        {MEMBERS.map(({ id, name }) => (
          <option key={id} value={id}>
            {name}
          </option>
        ))}
      </select>
      <select aria-label="Filter by label" {...field("label")}>
        <option value="">Any label</option>
        {LABELS.map((name) => (
          <option key={name}>{name}</option>
        ))}
      </select>
      {user.isMember && (
        <form
          onSubmit={(event) => {
            // React resets a form some time after an `action`, which would wipe the start of the next title.
            event.preventDefault();
            onCreate?.((new FormData(event.currentTarget).get("title") as string).trim());
            event.currentTarget.reset();
          }}
        >
          <input
            name="title"
            aria-label="New issue"
            placeholder="New issue"
            autoComplete="off"
            required
            disabled={!onCreate}
          />
          <button className="primary" disabled={!onCreate}>
            Add
          </button>
        </form>
      )}
    </div>
  );
}

export function Columns({
  rows,
  openId,
  onOpen,
  note,
}: {
  rows: Row[];
  openId?: string;
  onOpen?: (id: string) => void;
  note?: (id: string) => ReactNode;
}): ReactNode {
  return (
    <div className="columns">
      {STATES.map((state) => (
        <section key={state} aria-label={state}>
          <h2>{state}</h2>
          {rows
            .filter((row) => row.state === state)
            .map((row) => (
              <button
                key={row.id}
                id={`card-${row.id}`}
                className="card"
                aria-current={row.id === openId}
                disabled={!onOpen}
                onClick={() => onOpen?.(row.id)}
              >
                <strong>{row.title}</strong>
                {row.labels.toSorted().map((name) => (
                  <span key={name} className={`label ${name}`}>
                    {name}
                  </span>
                ))}
                {note?.(row.id)}
                {row.assignee && <small>{nameOf(row.assignee)}</small>}
              </button>
            ))}
        </section>
      ))}
    </div>
  );
}
