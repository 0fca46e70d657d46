/** One tab of a browser, across the pages that it shows. */
import type { OpenOptions, Status } from "driftwood-sync";
import type { WebSocket } from "ws";
import type { App, Message, Request } from "./agent";
import { until } from "./until";

/** A function that runs in the page. It is sent as text, and its argument and result as JSON. */
export type Action<A, R> = (app: App, argument: A) => R | Promise<R>;

let lastRequest = 0;
let lastLink = 0;

export class Tab {
  /** The values that the tab's pages have passed to `App.report`. */
  readonly reports: string[] = [];
  /** The uncaught errors and rejections of the tab's pages. */
  readonly uncaught: string[] = [];
  #socket: WebSocket | undefined;
  #visit = "";
  readonly #answers = new Map<number, { value?: unknown; error?: string }>();

  constructor(readonly id: string) {}

  /** Takes the connection of a page that this tab shows. */
  accept(socket: WebSocket, visit: string): void {
    this.#socket = socket;
    this.#visit = visit;
    socket.on("error", () => socket.terminate());
    socket.on("message", (data: Buffer) => {
      const message = JSON.parse(data.toString()) as Message;
      if ("report" in message) this.reports.push(message.report);
      else if ("uncaught" in message) this.uncaught.push(message.uncaught);
      else this.#answers.set(message.id, message);
    });
  }

  /** The open connection to the page, if there is one. */
  get connection(): WebSocket | undefined {
    return this.#socket?.readyState === 1 ? this.#socket : undefined;
  }

  async run<R, A = undefined>(action: Action<A, R>, argument?: A): Promise<R> {
    const id = await this.#send(action, argument, false);
    const { value } = await until(`tab ${this.id} has run ${action.toString()}`, () => this.#answer(id));
    return value as R;
  }

  /** Runs a function that navigates, and waits for the next page. */
  async leave<A = undefined>(action: Action<A, unknown>, argument?: A): Promise<void> {
    const id = await this.#send(action, argument, true);
    const left = this.#visit;
    await until(`tab ${this.id} shows its next page`, () => this.#answer(id) ?? this.#visit !== left);
  }

  /** Reloads the page. Like the next two methods, it calls `before` in the task that starts the navigation. */
  reload<A = undefined>(before?: Action<A, unknown>, argument?: A): Promise<void> {
    return this.#navigate("location.reload()", before, argument);
  }

  /** Clicks a link to an empty page of the same site. */
  followLink<A = undefined>(before?: Action<A, unknown>, argument?: A): Promise<void> {
    const link = `Object.assign(document.createElement("a"), { href: "/page-${++lastLink}" + location.search })`;
    return this.#navigate(`document.body.appendChild(${link}).click()`, before, argument);
  }

  back<A = undefined>(before?: Action<A, unknown>, argument?: A): Promise<void> {
    return this.#navigate("history.back()", before, argument);
  }

  /** Opens a document as `App.doc`, without waiting for its first download. */
  open(name: string, options: OpenOptions = {}): Promise<void> {
    return this.run(
      async (app, [name, options]) => {
        app.doc = await (await app.package()).open(name, { waitForDownload: false, ...options });
        for (const event of ["error", "storage", "warning"] as const)
          app.doc.on(event, ({ code, message }) => app.events.push(`${code}: ${message}`));
      },
      [name, options] as const,
    );
  }

  /** Waits until the document is read from IndexedDB. On a busy machine, `open` can resolve before that. */
  async stored(): Promise<void> {
    await until(`tab ${this.id} has read its document from IndexedDB`, () =>
      this.run(({ doc }) => doc.status.persistent),
    );
  }

  /** Opens a document, and returns its stored text. */
  async read(name: string, options: OpenOptions = {}): Promise<string> {
    await this.open(name, options);
    await this.stored();
    return this.text();
  }

  /** Appends to the text, and waits until that is saved on the device. */
  write = (text: string): Promise<void> => this.run(({ append }, text) => append(text).saved("local"), text);
  text = (): Promise<string> => this.run(({ doc }) => doc.text("body").toString());
  status = (): Promise<Status> => this.run(({ doc }) => doc.status);
  codes = (): Promise<string[]> => this.run(({ events }) => events.map((event) => event.split(":")[0]!));
  isRestored = (): Promise<boolean> => this.run(({ isRestored }) => isRestored);

  #navigate<A>(statement: string, before: Action<A, unknown> | undefined, argument: A | undefined): Promise<void> {
    const source = `async (app, argument) => { await (${before?.toString()})?.(app, argument); ${statement}; }`;
    return this.leave(source as never, argument);
  }

  async #send(action: { toString(): string }, argument: unknown, leaves: boolean): Promise<number> {
    const socket = await until(`tab ${this.id} is connected`, () => this.connection);
    const request: Request = { id: ++lastRequest, source: action.toString(), argument, leaves };
    socket.send(JSON.stringify(request));
    return request.id;
  }

  #answer(id: number): { value?: unknown } | undefined {
    const answer = this.#answers.get(id);
    this.#answers.delete(id);
    if (answer?.error !== undefined) throw new Error(`tab ${this.id} threw ${answer.error}`);
    return answer;
  }
}
