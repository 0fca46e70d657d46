/** Whether the tests use their soak-sized inputs. */
export const FULL_SCALE: boolean = process.env["DRIFTWOOD_FULL_SCALE"] === "1";
