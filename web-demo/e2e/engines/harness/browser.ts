/**
 * A real browser with one profile, driven through the agent in its pages.
 *
 * No automation protocol covers these tests: WebKit's WebDriver keeps no profile on disk, and Playwright supports neither
 * the back/forward cache nor the system's WebKit.
 */
import { mkdtemp, rm } from "node:fs/promises";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { WebSocketServer } from "ws";
import { emptyPage } from "./agent";
import { type EngineName, ENGINES } from "./engines";
import type { ProcessGroup } from "./processes";
import { listen } from "./site";
import { Tab } from "./tab";
import { until } from "./until";

export class Browser {
  /** The port to which the agents connect. It also serves the first page, and is the proxy that refuses other hosts. */
  port = 0;
  #profile = "";
  #programs: ProcessGroup[] = [];
  #lastTab = 0;
  /** The open tabs. The first tab only opens new tabs. */
  readonly #tabs = new Map<string, Tab>();
  /** Tabs that are free for reuse, because a new tab costs a process. */
  #spare: Tab[] = [];
  #uncaught: string[] = [];
  readonly #server = createServer(({ url }, response) => {
    if (url?.startsWith("/")) response.writeHead(200, { "content-type": "text/html" }).end(emptyPage(this.port));
    else response.writeHead(403).end();
  });

  private constructor(
    readonly engine: EngineName,
    private readonly isPrivate: boolean,
  ) {}

  static async launch(engine: EngineName, { isPrivate = false } = {}): Promise<Browser> {
    const browser = new Browser(engine, isPrivate);
    new WebSocketServer({ server: browser.#server }).on("connection", (socket, { url }) => {
      const query = new URL(url ?? "", "ws://127.0.0.1").searchParams;
      browser.#tabs.get(query.get("tab") ?? "")?.accept(socket, query.get("visit") ?? "");
    });
    browser.port = await listen(browser.#server);
    browser.#profile = await mkdtemp(join(tmpdir(), `driftwood-${engine}-`));
    try {
      await browser.#start();
    } catch (error) {
      await browser.close();
      throw error;
    }
    return browser;
  }

  /** Opens a tab in a process of its own. */
  async newTab(address: string): Promise<Tab> {
    const spare = this.#spare.pop();
    const tab = spare ?? this.#register();
    const url = new URL(address);
    url.searchParams.set("tab", tab.id);
    if (spare) await spare.leave((_, url) => location.replace(url), url.href);
    else await [...this.#tabs.values()][0]!.run((_, url) => void open(url, "_blank", "noopener"), url.href);
    await this.#connected(tab);
    return tab;
  }

  /** The uncaught errors since the last `releaseTabs`. It needs no answer from a tab. */
  get uncaught(): string[] {
    return [...this.#uncaught, ...[...this.#tabs.values()].flatMap((tab) => tab.uncaught)];
  }

  /** Unloads the pages of all tabs, and keeps the tabs for `newTab`. Returns the uncaught errors since the last call. */
  async releaseTabs(): Promise<string[]> {
    const used = [...this.#tabs.values()].slice(1).filter((tab) => !this.#spare.includes(tab));
    await Promise.all(used.map((tab) => tab.leave(() => location.replace(`/spare${location.search}`))));
    this.#spare.push(...used);
    for (const tab of used) tab.reports.length = 0;
    return [...this.#uncaught.splice(0), ...used.flatMap((tab) => tab.uncaught.splice(0))];
  }

  /** Has a tab's page call `window.close()`. */
  async closeTab(tab: Tab): Promise<void> {
    await tab.run(() => void setTimeout(() => close()));
    await this.#ended(tab);
  }

  /** Kills the process of a tab, so that its page gets no event. `before` runs after the slow search for that process. */
  async killTab(tab: Tab, before?: () => Promise<void>): Promise<void> {
    const pid = await this.#processOf(tab);
    await before?.();
    await this.#processes.killMember(pid);
    await this.#ended(tab);
  }

  /** Kills WebKit's network process, which holds IndexedDB, `localStorage`, Blobs and sockets. The pages keep running. */
  async killStorageProcess(): Promise<void> {
    const tabs = [...this.#tabs.values()];
    await Promise.all(tabs.map((tab) => this.#connected(tab)));
    const before = tabs.map((tab) => tab.connection);
    const pids = this.#processes.members("WebKitNetworkProcess");
    if (pids.length === 0) throw new Error(`${this.engine} has no WebKitNetworkProcess`);
    await Promise.all(pids.map((pid) => this.#processes.killMember(pid)));
    await until("all tabs have reconnected", () =>
      tabs.every(({ connection }) => connection && !before.includes(connection)),
    );
  }

  /** Kills all of the browser's processes, and starts it again with the same profile and no tabs. */
  async restart(): Promise<void> {
    await this.#kill();
    await this.#start();
  }

  async close(): Promise<void> {
    await this.#kill();
    this.#server.close().closeAllConnections();
    await rm(this.#profile, { recursive: true, force: true, maxRetries: 5 });
  }

  get #processes(): ProcessGroup {
    return this.#programs[0]!;
  }

  async #start(): Promise<void> {
    const opener = this.#register();
    // The opener is on another site than the tests' pages, so that it shares no process with them.
    const url = `http://localhost:${this.port}/?tab=${opener.id}`;
    this.#programs = await ENGINES[this.engine].start({
      profile: this.#profile,
      url,
      proxyPort: this.port,
      isPrivate: this.isPrivate,
    });
    await this.#connected(opener);
  }

  async #kill(): Promise<void> {
    for (const program of this.#programs) await program.kill();
    for (const tab of this.#tabs.values()) this.#forget(tab);
    this.#spare = [];
  }

  #register(): Tab {
    const tab = new Tab(String(this.#lastTab++));
    this.#tabs.set(tab.id, tab);
    return tab;
  }

  async #ended(tab: Tab): Promise<void> {
    await until(`tab ${tab.id} has lost its connection`, () => !tab.connection);
    this.#forget(tab);
  }

  #forget(tab: Tab): void {
    this.#tabs.delete(tab.id);
    this.#uncaught.push(...tab.uncaught);
  }

  /** Finds the process of a tab: the one that gains a thread when the page starts a worker. */
  async #processOf(tab: Tab): Promise<number> {
    const threads = (): Map<string, number> => this.#processes.threads(ENGINES[this.engine].workerThread);
    return until(`one process shows the worker of tab ${tab.id}`, async () => {
      const before = threads();
      await tab.run(
        (app) =>
          new Promise((resolve) => {
            const worker = Object.assign(new Worker("data:text/javascript,onmessage = () => {}; postMessage(0)"), {
              onmessage: () => resolve(null),
            });
            // The reference keeps the thread alive.
            Object.assign(app, { worker });
          }),
      );
      const gained = [...threads()].filter(([thread]) => !before.has(thread));
      return gained.length === 1 && gained[0]![1];
    });
  }

  async #connected(tab: Tab): Promise<void> {
    await until(`tab ${tab.id} is connected`, () => {
      this.#processes.checkRunning();
      return tab.connection;
    });
  }
}
