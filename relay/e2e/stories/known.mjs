// The expected failures: faults that the product is known to have. Fixing one includes removing it here.
import assert from "node:assert/strict";

const KNOWN_FAULTS = {
};

const enforced = process.env.DRIFTWOOD_ENFORCE?.split(",") ?? [];
for (const name of enforced) assert.ok(name in KNOWN_FAULTS, `DRIFTWOOD_ENFORCE accepts ${Object.keys(KNOWN_FAULTS).join(", ")}, but not "${name}"`);

/** Whether the test avoids or excuses a known fault. @param {keyof typeof KNOWN_FAULTS} name */
export const tolerates = (name) => !enforced.includes(name);
