/** Builds the inspector's elements. Strings always become text nodes, because document content is untrusted. */

export type Content = Node | string;

const ROWS_MAX = 12;

export function element(tag: string, className: string, ...children: Content[]): HTMLElement {
  const created = document.createElement(tag);
  created.className = className;
  created.append(...children);
  return created;
}

export function note(text: string): HTMLElement {
  return element("p", "muted", text);
}

/** A table of the first items, followed by the number of omitted ones. */
export function table<T>(headings: readonly string[], items: readonly T[], cells: (item: T) => Content[]): Content[] {
  const row = (tag: string, contents: readonly Content[]): HTMLElement =>
    element("tr", "", ...contents.map((cell) => element(tag, "", cell)));
  const rows = items.slice(0, ROWS_MAX).map((item) => row("td", cells(item)));
  const shown = element("table", "", element("thead", "", row("th", headings)), element("tbody", "", ...rows));
  return items.length > ROWS_MAX ? [shown, note(`and ${items.length - ROWS_MAX} more`)] : [shown];
}

export function formatBytes(bytes: number): string {
  if (bytes < 1024) return `${bytes} B`;
  return bytes < 1024 ** 2 ? `${(bytes / 1024).toFixed(1)} KiB` : `${(bytes / 1024 ** 2).toFixed(1)} MiB`;
}

/** A titled part of the panel. */
export class Section {
  readonly element: HTMLElement;
  #body = element("div", "");

  constructor(title: string) {
    this.element = element("section", "", element("h2", "", title), this.#body);
    this.element.setAttribute("aria-label", title);
  }

  /** Keeps unchanged content in place, so that the user can select and copy it. */
  show(content: Content[]): void {
    const body = element("div", "", ...content);
    if (body.isEqualNode(this.#body)) return;
    this.#body.replaceWith(body);
    this.#body = body;
  }
}
