// The expected failures: faults that the product is known to have. Fixing one includes removing it here.
import assert from "node:assert/strict";

const KNOWN_FAULTS = {
  "workspace-status-trails": "In the npm package, a workspace's status learns of an edit up to a quarter of a second after it is saved.",
  "saved-after-restore": "An acknowledgement still counts after the relay has lost the edit.",
  "file-lost-after-restore": "Clients do not upload a file again that the relay has lost.",
  "restore-closed-documents": "A workspace stops refilling a relay after a refusal or a storage failure. No story combines these with a data loss.",
  "lost-changes-of-others-refused": "A relay may refuse one user's lost edits from another user. A story with a data loss has one user.",
};

const enforced = process.env.DRIFTWOOD_ENFORCE?.split(",") ?? [];
for (const name of enforced) assert.ok(name in KNOWN_FAULTS, `DRIFTWOOD_ENFORCE accepts ${Object.keys(KNOWN_FAULTS).join(", ")}, but not "${name}"`);

/** Whether the test avoids or excuses a known fault. @param {keyof typeof KNOWN_FAULTS} name */
export const tolerates = (name) => !enforced.includes(name);
