/** Runs the npm packages of the releases, on storage that they share with today's. */
import { createRequire } from "node:module";
import { join } from "node:path";

import type * as main from "driftwood-sync";
import type * as node from "driftwood-sync/node";

const { RELEASES, needsPackages, unpackPackage } = createRequire(import.meta.filename)(
  "../../relay/e2e/releases.mjs",
) as {
  RELEASES: string[];
  needsPackages: (release: string) => string | false;
  unpackPackage: (release: string, folder: string) => void;
};

export type Package = typeof main & typeof node;

/** Every release except 0.1.0, which has no storage in Node. The title of one that must be skipped gives the reason. */
export const RELEASES_WITH_FILE_STORAGE = RELEASES.slice(1).map((release) => {
  const reason = needsPackages(release);
  return {
    release,
    title: reason ? `${release} (${reason})` : release,
    isMissing: reason !== false,
    knowsEncryption: !["0.1.1", "0.1.2"].includes(release),
  };
});

export function loadPackage(release: string, folder: string): Package {
  unpackPackage(release, folder);
  const require = createRequire(join(folder, "package.json"));
  return { ...require("./dist/index.node.js"), ...require("./dist/file-storage.js") } as Package;
}
