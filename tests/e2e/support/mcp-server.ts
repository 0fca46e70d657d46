/** The example in `examples/mcp-server`, installed from the packed package, and the SDK's client that starts it. */
import { rmSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { servePage } from "../../../web-demo/e2e/support/serve-page";
import { expect, test as base } from "../../../web-demo/e2e/support/test";
import { Project } from "./project";

/** The part of the SDK's client that the tests use. Only the example installs the SDK and its types. */
interface Client {
  onerror: (error: Error) => void;
  connect(transport: unknown): Promise<void>;
  callTool(call: { name: string; arguments: object }): Promise<{ isError?: boolean; content: [{ text: string }] }>;
  close(): Promise<void>;
}

export class Agent {
  constructor(readonly client: Client) {}

  /** Resolves with a tool's text, and rejects with the text of a tool error. */
  async call(name: string, input: object = {}): Promise<string> {
    const { isError, content } = await this.client.callTool({ name, arguments: input });
    if (isError) throw new Error(content[0].text);
    return content[0].text;
  }

  /** A page's Markdown without its labels. */
  async read(page: string): Promise<string> {
    return (await this.call("read_page", { page })).replaceAll(/<!-- \S+ -->\n[ >]*/g, "");
  }

  /** The label of the last block that contains `words`. */
  async label(page: string, words: string): Promise<string> {
    const blocks = (await this.call("read_page", { page })).split("<!-- ");
    return blocks.findLast((block) => block.includes(words))!.split(" ")[0]!;
  }
}

type StartAgent = (env: Record<string, string>) => Promise<Agent>;

export const test = base.extend<{ startAgent: StartAgent }, { example: Project }>({
  example: [
    // oxlint-disable-next-line no-empty-pattern -- Playwright reads a fixture's dependencies from this pattern.
    async ({}, use) => {
      const [project, demo] = [new Project(), await servePage()];
      process.env["DRIFTWOOD_PAGE_URL"] = demo.url;
      try {
        project.copy("examples/mcp-server");
        await project.run("npm run prestart --prefer-offline");
        await use(project);
      } finally {
        await Promise.all([project.dispose(), demo.close()]);
      }
    },
    { scope: "worker" },
  ],

  /** Starts the server with the README's configuration, from another working directory. */
  startAgent: async ({ example, failureLog }, use) => {
    const require = createRequire(join(example.folder, "package.json"));
    const { Client } = require("@modelcontextprotocol/sdk/client/index.js");
    const { StdioClientTransport } = require("@modelcontextprotocol/sdk/client/stdio.js");
    const configuration = /```json\n(.*?)```/s.exec(example.read("README.md"))![1]!;
    const entry = JSON.parse(configuration.replace("/path/to/mcp-server", example.folder)).mcpServers.driftwood;
    rmSync(join(example.folder, "data"), { recursive: true, force: true });

    const clients: Client[] = [];
    const problems: Error[] = [];
    let log = "";
    await use(async (env) => {
      const client: Client = new Client({ name: "test", version: "1.0.0" });
      clients.push(client);
      client.onerror = (error) => problems.push(error);
      const transport = new StdioClientTransport({ ...entry, env: { ...example.env, ...env }, stderr: "pipe" });
      transport.stderr.on("data", (chunk: Buffer) => (log += chunk.toString()));
      await client.connect(transport);
      return new Agent(client);
    });
    await Promise.all(clients.map((client) => client.close()));
    failureLog.add("MCP server", log);
    expect(problems, "output that is not the protocol").toEqual([]);
  },
});
