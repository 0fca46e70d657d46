import { readdirSync, readFileSync } from "node:fs";
import type { DefaultTheme } from "vitepress";

const docs = new URL("../", import.meta.url);

/** The pages that a section already has. */
const listed = new Set<string>();

/** Expands `folder/*` to the folder's pages, in alphabetical order. */
function expand(pattern: string): string[] {
  if (!pattern.endsWith("*")) return [`${pattern}.md`];
  const folder = pattern.slice(0, -1);
  return readdirSync(new URL(folder, docs))
    .filter((file) => file.endsWith(".md"))
    .sort()
    .map((file) => folder + file);
}

/** Lists pages under their titles, except those of an earlier call. */
function pages(patterns: string): DefaultTheme.SidebarItem[] {
  const paths = [...new Set(patterns.split(" ").flatMap(expand))].filter((path) => !listed.has(path));
  for (const path of paths) listed.add(path);
  return paths.map((path) => ({
    text: /^# (.+)/m.exec(readFileSync(new URL(path, docs), "utf8"))?.[1] ?? path,
    link: `/docs/${path}`,
  }));
}

const specifications = pages("reference/protocol reference/encoding");

export const sidebar: DefaultTheme.SidebarItem[] = [
  {
    text: "Build an app",
    items: pages(
      "getting-started/install getting-started/javascript concepts/data-model getting-started/sign-in getting-started/list getting-started/rules getting-started/editor",
    ),
  },
  { text: "Deploy a relay", items: pages("getting-started/relay relay/authentication relay/hosting relay/production") },
  ...[
    {
      text: "Other starts",
      items: pages(
        "getting-started/* guides/rust-client guides/rust guides/rust-encryption guides/from-yjs guides/to-yjs",
      ),
    },
    { text: "Concepts", items: pages("concepts/merge-rules concepts/durability concepts/*") },
    {
      text: "Guides",
      items: pages("guides/containers guides/text guides/modelling-records guides/workspaces guides/testing guides/*"),
    },
    { text: "Editors and frameworks", items: pages("editors/tiptap editors/prosemirror editors/* frameworks/*") },
    { text: "Operating a relay", items: pages("relay/configuration relay/*") },
    {
      text: "Upgrading to 0.2",
      items: pages(
        "upgrading/overview upgrading/editing upgrading/opening-and-saving upgrading/workspaces upgrading/editors upgrading/node upgrading/http-api upgrading/rust upgrading/relay upgrading/*",
      ),
    },
    { text: "Reference", items: [...pages("reference/* performance"), { text: "Changelog", link: "/CHANGELOG" }] },
    {
      text: "For contributors",
      items: [
        { text: "Contributing", link: "/CONTRIBUTING" },
        { text: "Architecture", link: "/ARCHITECTURE" },
        ...specifications,
        ...pages("internals/decisions internals/*"),
      ],
    },
  ].map((section) => ({ ...section, collapsed: true })),
];
