import { slug } from "github-slugger";
import { defineConfig, type MarkdownRenderer } from "vitepress";

import { pages } from "../scripts/pages.js";
import { sidebar } from "./sidebar.js";

/** The site has the manual, the top-level files and the benchmarks' pages. */
const ON_SITE = /^(docs\/.+|[^/]+|tools\/bench\/(README|RESULTS)\.md)$/;

/** Adapts Markdown that is written to be read in the repository. */
function repositoryMarkdown(md: MarkdownRenderer): void {
  const fence = md.renderer.rules.fence!;
  md.renderer.rules.fence = (tokens, i, ...rest) => {
    const token = tokens[i];
    if (token.info === "mermaid") return `<Diagram source="${md.utils.escapeHtml(token.content)}" />`;
    token.info = token.info.split(/[ ,]/)[0];
    return fence(tokens, i, ...rest);
  };
  // Source files are not on the site, so links to them become plain text.
  md.core.ruler.push("source-links", ({ tokens }) => {
    let isSource = false;
    for (const token of tokens.flatMap(({ children }) => children ?? [])) {
      if (token.type === "link_open") isSource = !/^\w+:|^#|\.md(#|$)/.test(token.attrGet("href") ?? "");
      if (isSource && token.tag === "a") token.type = "text";
    }
  });
}

export default defineConfig({
  title: "Driftwood",
  description: "An offline-first CRDT sync engine for JavaScript and Rust",
  head: [["link", { rel: "icon", href: "/icon.svg" }]],
  srcDir: "..",
  srcExclude: [
    "**/target/**",
    "**/test-results/**",
    "wasm/**",
    ...pages.map(({ path }) => path).filter((path) => !ON_SITE.test(path)),
  ],
  outDir: "../target/site",
  rewrites: { "README.md": "index.md" },
  markdown: { anchor: { slugify: slug }, attrs: { disable: true }, config: repositoryMarkdown },
  vite: {
    publicDir: "web-demo/public",
    plugins: [
      {
        // Pages outside docs/ cannot resolve Vue. The server bundle runs inside docs/, where Node can.
        name: "external-vue",
        enforce: "pre",
        resolveId: (id, _importer, { ssr }) => (ssr && /^vue(\/|$)/.test(id) ? { id, external: true } : null),
      },
    ],
  },
  themeConfig: {
    logo: "/icon.svg",
    search: { provider: "local" },
    nav: [
      { text: "Get started", link: "/docs/getting-started/install" },
      { text: "Performance", link: "/docs/performance" },
      // TypeDoc writes these pages, so the link bypasses the site's router.
      { text: "TypeScript API", link: "/api/modules/index.html", target: "_self" },
    ],
    sidebar,
  },
});
