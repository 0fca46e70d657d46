import { readdirSync, readFileSync } from "node:fs";
import type { DefaultTheme } from "vitepress";

const docs = new URL("../", import.meta.url);

/** Lists a folder's pages under their titles: those in `order` first, then the rest alphabetically. */
function section(text: string, folder: string, order: string): DefaultTheme.SidebarItem {
  const files = readdirSync(new URL(folder, docs)).filter((file) => file.endsWith(".md")).sort();
  const first = order.split(" ").map((name) => `${name}.md`).filter((file) => files.includes(file));
  const items = [...new Set([...first, ...files])].map((file) => ({
    text: /^# (.+)/m.exec(readFileSync(new URL(`${folder}/${file}`, docs), "utf8"))?.[1] ?? file,
    link: `/docs/${folder}/${file}`,
  }));
  return { text, items, collapsed: folder !== "getting-started" };
}

export const sidebar: DefaultTheme.SidebarItem[] = [
  section("Getting started", "getting-started", "install javascript rust relay"),
  section("Concepts", "concepts", "data-model merge-rules replica-ids durability deletion"),
  section("Guides", "guides", "maps-sets-counters lists-and-trees text undo history presence many-documents accounts"),
  section("Editors", "editors", "codemirror prosemirror tiptap blocknote servers page-model"),
  section("Frameworks", "frameworks", "react vue"),
  section("Operating a relay", "relay", "production configuration authentication providers tls proxy hosting replication storage postgres cluster"),
  section("Reference", "reference", "limits errors cli glossary compatibility protocol"),
  section("Internals", "internals", "decisions"),
  {
    text: "Project",
    items: [
      { text: "Architecture", link: "/ARCHITECTURE" },
      { text: "Contributing", link: "/CONTRIBUTING" },
      { text: "Changelog", link: "/CHANGELOG" },
    ],
  },
];
