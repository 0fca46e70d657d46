import type { ReactNode } from "react";

/** A time of day, with its date unless that is today. */
export function Time({ ms }: { ms: number }): ReactNode {
  const date = new Date(ms);
  const isToday = date.toDateString() === new Date().toDateString();
  return (
    <time dateTime={date.toJSON()}>
      {date.toLocaleString(undefined, { timeStyle: "short", dateStyle: isToday ? undefined : "medium" })}
    </time>
  );
}
