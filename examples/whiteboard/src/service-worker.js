// The build defines RELEASE and FILES; see vite.config.ts.
const CACHE = `whiteboard-${RELEASE}`;

self.addEventListener("install", (event) => {
  const requests = FILES.map((file) => new Request(file, { cache: "no-cache" }));
  // Without skipWaiting(), a reload would show the old release until all of its tabs were closed.
  event.waitUntil(
    caches
      .open(CACHE)
      .then((cache) => cache.addAll(requests))
      .then(() => self.skipWaiting()),
  );
});

self.addEventListener("activate", (event) => {
  /** @param {string} name */
  const isOutdated = (name) => name.startsWith("whiteboard-") && name !== CACHE;
  event.waitUntil(
    caches.keys().then((names) => Promise.all(names.filter(isOutdated).map((name) => caches.delete(name)))),
  );
  event.waitUntil(self.clients.claim());
});

self.addEventListener("fetch", (event) => {
  const { request } = event;
  // Excalidraw falls back to a CDN for a font that the server cannot supply. The browser then uses a system font instead.
  if (new URL(request.url).hostname === "esm.sh") return event.respondWith(Response.error());
  const cached = caches.match(request.mode === "navigate" ? "/index.html" : request, { cacheName: CACHE });
  event.respondWith(cached.then((response) => response ?? fetch(request)));
});
