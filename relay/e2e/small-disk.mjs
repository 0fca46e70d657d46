// A relay on a small file system of its own, which a test can really fill.
import { spawnSync } from "node:child_process";
import { appendFileSync, mkdirSync, rmSync, statfsSync } from "node:fs";
import { join } from "node:path";
import { scratch, startRelay } from "./support.mjs";

export const MIB = 2 ** 20;

/** A command that mounts the file system in a private namespace, which ends with the process. @param {string} folder */
function launcher(folder) {
  mkdirSync(folder);
  return [
    "unshare",
    "--map-root-user",
    "--mount",
    "sh",
    "-c",
    'mount -t tmpfs -o size=300m tmpfs "$0" && exec "$@"',
    folder,
  ];
}

const [command, ...probe] = launcher(scratch());

/** The `skip` option of a test that needs such a file system. */
export const needsSmallDisk =
  spawnSync(command, [...probe, "true"]).status !== 0 && "needs Linux with `unshare`, and root or user namespaces";

/** @param {import("./support.mjs").Test} t @param {string[]} [flags] */
export async function relayOnSmallDisk(t, flags = []) {
  const mount = scratch();
  const relay = await startRelay(t, ["--data", join(mount, "data"), ...flags], {}, launcher(mount));
  const disk = `/proc/${relay.pid}/root${mount}`;
  const free = () => {
    const { bavail, bsize } = statfsSync(disk);
    return bavail * bsize;
  };
  return {
    relay,
    free,
    data: join(disk, "data"),
    /** Fills the disk with a foreign file until `bytes` are left. @param {number} bytes */
    leave: (bytes) => {
      const chunk = Buffer.alloc(8 * MIB);
      while (free() > bytes) appendFileSync(join(disk, "filler"), chunk.subarray(0, free() - bytes));
    },
    clear: () => rmSync(join(disk, "filler")),
  };
}
