/**
 * The two forms of a relay's address that are needed before the WebAssembly module has loaded. The module's parser,
 * `crates/client-core/src/address.rs`, decides what is valid and where to connect. `tests/vectors/addresses.json` holds for both.
 *
 * This module has no imports, because `driftwood-sync/preview` bundles a copy of it.
 */

/** Gives a relay's address the form under which its data is stored. That form must never change. Throws if it is not a URL. */
export function relayKey(address: string): string {
  const url = new URL(address.replace(/^\s*quic:/i, "wss:"));
  url.protocol = url.protocol.replace("http", "ws");
  if (url.pathname === "/") url.pathname = "/sync";
  url.hash = "";
  return url.href;
}

/** The address of the HTTP routes `/api/SERVICE` of the relay with this key. */
export function apiUrl(key: string, service: string): string {
  const { origin, pathname } = new URL(key.replace(/^ws/, "http"));
  return `${origin}${pathname.replace(/(\/sync)?\/*$/i, "")}/api/${service}`;
}
