/** The addresses of a relay. This module has no imports, because `driftwood-sync/preview` bundles a copy of it. */

/** Gives a relay's address the form that connections and stored keys use. Throws if it is not a URL. */
export function socketUrl(address: string): URL {
  const url = new URL(address);
  url.protocol = url.protocol.replace("http", "ws");
  if (url.pathname === "/") url.pathname = "/sync";
  url.hash = "";
  return url;
}

/** The address of the HTTP routes `/api/SERVICE` of the relay with this WebSocket address. */
export function apiUrl(socket: string, service: string): string {
  const { origin, pathname } = new URL(socket.replace(/^ws/, "http"));
  return `${origin}${pathname.replace(/\/(sync)?$/, "")}/api/${service}`;
}
