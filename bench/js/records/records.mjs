/** The records that both stacks sync. */
const STATES = ["open", "started", "done"];

/** @param {number} index */
export const nameOf = (index) => `issues/${index}`;

/** @param {number} index */
export const fieldsOf = (index) => ({ title: `Issue ${index} of the tracker`, state: STATES[index % 3], assignee: `user-${index % 20}`, priority: index % 5 });
