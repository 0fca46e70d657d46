/** The script in every test page. It connects to the test process, and runs the functions that it receives. */
import type * as Driftwood from "driftwood-sync";
import type * as Attachments from "driftwood-sync/attachments";
import type * as Preview from "driftwood-sync/preview";

/** The first argument of a function that runs in a page. It lives as long as the page. */
export interface App {
  package(this: void): Promise<typeof Driftwood>;
  attachments(this: void): Promise<typeof Attachments>;
  previews(this: void): Promise<typeof Preview>;
  /** The document that `Tab.open` opened last. */
  doc: Driftwood.Doc;
  /** That document's `error`, `storage` and `warning` events, as "CODE: message". */
  events: string[];
  /** Appends to the document's text `body`. */
  append(this: void, text: string): Driftwood.Write;
  /** Adds a value to `Tab.reports`, unless the page is leaving or has lost its connection. */
  report(this: void, value: string): void;
  /** Calls `action` again whenever its last call has settled, until the page is hidden. */
  repeat(this: void, action: () => unknown): void;
  /** Whether the page came from the back/forward cache. */
  isRestored: boolean;
}

export interface Request {
  id: number;
  source: string;
  argument?: unknown;
  /** Whether the function leaves the page. It then gets no answer unless it throws. */
  leaves: boolean;
}

export type Message = { id: number; value?: unknown; error?: string } | { report: string } | { uncaught: string };

/** This function is sent to the page as text, so it cannot refer to the rest of the module. */
function agent(controlUrl: string): void {
  const tab = new URLSearchParams(location.search).get("tab");
  const load =
    <T>(path: string) =>
    (): Promise<T> =>
      import(path) as Promise<T>;
  /** Identifies the time from a `pageshow` to the next `pagehide`. */
  let visit = 0;
  let socket: WebSocket | undefined;

  const send = (message: Message): void => {
    if (socket?.readyState === WebSocket.OPEN) socket.send(JSON.stringify(message));
  };
  const describe = (error: unknown): string => {
    const {
      code,
      name,
      message = String(error),
    } = Object(error) as { code?: unknown; name?: string; message?: string };
    return `${typeof code === "string" ? code : name}: ${message}`;
  };

  const app: App = {
    package: load("/package/index.js"),
    attachments: load("/package/attachments.js"),
    previews: load("/package/preview.js"),
    doc: undefined as never,
    events: [],
    append: (text) => app.doc.text("body").insert(app.doc.text("body").length, text),
    report: (report) => send({ report }),
    repeat(action) {
      const started = visit;
      const step = (): void => {
        if (visit === started) void Promise.resolve(action()).finally(() => setTimeout(step));
      };
      step();
    },
    isRestored: false,
  };

  function connect(first?: Message): void {
    const own = new WebSocket(`${controlUrl}?tab=${tab}&visit=${visit}`);
    socket = own;
    own.onopen = () => first && send(first);
    own.onmessage = ({ data }) => void serve(JSON.parse(data as string) as Request);
    // WebKit closes all sockets when its network process ends.
    own.onclose = () => setTimeout(() => socket === own && connect(), 20);
  }

  /** An open socket would keep the page out of the back/forward cache. */
  function disconnect(): Promise<unknown> {
    const own = socket;
    socket = undefined;
    own?.close();
    return new Promise((resolve) => own?.addEventListener("close", resolve));
  }

  async function serve({ id, source, argument, leaves }: Request): Promise<void> {
    if (leaves) await disconnect();
    try {
      // oxlint-disable-next-line no-eval -- The test process sends its functions as text.
      const action = (0, eval)(`(${source})`) as (app: App, argument: unknown) => unknown;
      send({ id, value: await action(app, argument) });
    } catch (error) {
      (leaves ? connect : send)({ id, error: describe(error) });
    }
  }

  addEventListener("pageshow", ({ persisted }) => {
    app.isRestored = persisted;
    visit = Math.random();
    connect();
  });
  addEventListener("pagehide", () => {
    visit = 0;
    void disconnect();
  });
  addEventListener("error", ({ error, message }) => send({ uncaught: describe(error ?? message) }));
  addEventListener("unhandledrejection", ({ reason }) => send({ uncaught: describe(reason) }));
}

export const agentScript = (controlPort: number): string =>
  `<script>(${agent.toString()})("ws://127.0.0.1:${controlPort}/")</script>`;

/** A page that has only the agent. */
export const emptyPage = (controlPort: number): string =>
  `<!doctype html><meta charset="utf-8"><link rel="icon" href="data:,">${agentScript(controlPort)}<body>`;
