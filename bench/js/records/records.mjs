/** The records that both stacks sync. */
const STATES = ["open", "started", "done"];

export const PREFIX = "issues/";

/** @param {number} index */
export const nameOf = (index) => PREFIX + index;

/** The key of a record in a TanStack DB collection. @param {string} name */
export const idOf = (name) => name.slice(PREFIX.length);

/** @param {number} index */
export const fieldsOf = (index) => ({
  title: `Issue ${index} of the tracker`,
  state: STATES[index % 3],
  assignee: `user-${index % 20}`,
  priority: index % 5,
});
