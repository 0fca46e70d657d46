/**
 * Tells whether another user of a folder is still running. Each one listens on a Unix socket in the folder, or on a named pipe
 * on Windows, which the kernel closes when the process ends. Process IDs cannot tell: they are reused, and differ between
 * containers. Timeouts cannot either: they would take a lock from a suspended process.
 */
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { rmSync, symlinkSync, unlinkSync } from "node:fs";
import { connect, createServer, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { hasCode } from "./files.js";

/** Socket paths are limited to 104 bytes on macOS and 108 on Linux. */
const SOCKET_PATH_BYTES_MAX = 100;

/** File systems without sockets disagree on the error. */
const NO_SOCKET_CODES = ["EACCES", "EINVAL", "EIO", "ENOSYS", "ENOTSUP", "EOPNOTSUPP", "EPERM"];

export class Beacon {
  readonly id: string = randomBytes(8).toString("hex");
  readonly #sockets = new Set<Socket>();
  /** Probes stay connected. Repeated ones would fill a suspended process's backlog, which macOS reports as a refusal. */
  readonly #connected = new Set<string>();
  readonly #server = createServer((socket) => this.#track(socket)).unref();

  constructor(private readonly folder: string) {}

  async listen(): Promise<void> {
    await this.#withAddress(this.id, async (path) => {
      try {
        // Without `exclusive`, a cluster worker's socket would belong to the primary process.
        await once(this.#server.listen({ path, exclusive: true }), "listening");
      } catch (cause) {
        if (process.platform === "win32" || !hasCode(cause, ...NO_SOCKET_CODES)) throw cause;
        const problem = `cannot create the Unix socket that locks ${this.folder} (${(cause as Error).message})`;
        const remedy =
          "use a writable folder on a file system with sockets; in a container, mount a named volume instead of a Windows folder";
        throw new Error(`${problem}; ${remedy}`, { cause });
      }
    });
  }

  /** False only if the beacon has certainly ended. Its socket file is then removed. */
  async isAlive(id: string): Promise<boolean> {
    if (id === this.id || this.#connected.has(id)) return true;
    return this.#withAddress(id, async (path) => {
      const socket = connect(path);
      try {
        await once(socket, "connect");
      } catch (error) {
        if (hasCode(error, "EAGAIN", "ECONNRESET")) return true;
        if (!hasCode(error, "ECONNREFUSED", "ENOENT")) throw error;
        rmSync(join(this.folder, id), { force: true });
        return false;
      }
      this.#connected.add(id);
      this.#track(socket.on("close", () => this.#connected.delete(id)));
      return true;
    });
  }

  close(): void {
    this.#server.close();
    for (const socket of this.#sockets) socket.destroy();
    rmSync(join(this.folder, this.id), { force: true });
  }

  #track(socket: Socket): void {
    this.#sockets.add(socket);
    socket
      .on("error", () => socket.destroy())
      .on("close", () => this.#sockets.delete(socket))
      .resume()
      .unref();
  }

  async #withAddress<T>(id: string, use: (path: string) => Promise<T>): Promise<T> {
    if (process.platform === "win32") return use(`\\\\.\\pipe\\driftwood-${id}`);
    const fits = (folder: string): boolean => Buffer.byteLength(join(folder, id)) <= SOCKET_PATH_BYTES_MAX;
    if (fits(this.folder)) return use(join(this.folder, id));
    const name = `driftwood-${randomBytes(8).toString("hex")}`;
    const shortcut = join(fits(join(tmpdir(), name)) ? tmpdir() : "/tmp", name);
    symlinkSync(this.folder, shortcut);
    try {
      return await use(join(shortcut, id));
    } finally {
      unlinkSync(shortcut);
    }
  }
}
