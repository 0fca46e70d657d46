/** The inspector's style sheet. Its colours follow the `color-scheme` of the surrounding page. */
export const STYLE = `
:host {
  --muted: light-dark(#5f676a, #9aa3a5);
  --line: light-dark(#e0dad0, #30383a);
  --good: light-dark(#0d6670, #62c2c9);
  --pending: light-dark(#7d5100, #f0b95c);
  display: block;
  color: light-dark(#24292b, #e7e4de);
  font-size: 13px;
  line-height: 1.45;
  font-variant-numeric: tabular-nums;
}
details {
  position: fixed; right: 12px; bottom: 12px; z-index: 2147483647; max-height: 80vh; padding: 0 16px; overflow: auto;
  border: 1px solid var(--line); border-radius: 12px; background: light-dark(#fff, #1b2021);
  box-shadow: 0 8px 24px #0003; font-family: system-ui, sans-serif;
}
details[open] { width: min(320px, 100vw - 58px); }
summary { padding: 10px 0; font-weight: 600; cursor: pointer; }
.header { display: flex; align-items: center; justify-content: space-between; gap: 8px; padding-bottom: 10px; }
section { padding: 10px 0; border-top: 1px solid var(--line); }
h2 { margin: 0 0 4px; font-size: inherit; font-weight: 650; }
p { margin: 0; }
code { font: 11.5px ui-monospace, monospace; }
code, bdi { overflow-wrap: anywhere; }
table { width: 100%; border-collapse: collapse; }
th { color: var(--muted); font-size: 11.5px; font-weight: 400; }
th, td { padding: 2px 0 2px 8px; text-align: right; vertical-align: baseline; white-space: nowrap; }
:is(th, td):first-child { min-width: 6em; padding-left: 0; text-align: left; white-space: normal; }
.values { white-space: normal; }
.muted { color: var(--muted); }
.behind { color: var(--pending); font-weight: 650; }
.pill {
  padding: 1px 8px; border-radius: 10px; background: color-mix(in srgb, currentcolor 12%, transparent);
  color: var(--pending); font-size: 11.5px; font-weight: 600;
}
.online, .relay, .replicated, .sent { color: var(--good); }
.received { color: light-dark(#6847b8, #b9a3f5); }
.chart { display: flex; gap: 1px; height: 36px; margin-bottom: 4px; border-bottom: 1px solid var(--line); }
.chart span { display: flex; flex: 1; flex-direction: column-reverse; }
.chart i { background: currentcolor; }
`;
