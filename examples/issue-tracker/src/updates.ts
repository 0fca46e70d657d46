/** Installs the service worker, and detects newer releases. */
import { showError } from "./errors.tsx";

const workers = navigator.serviceWorker;
if (!workers.controller) workers.register("/sw.js").catch(showError);

/** Resolves when a newer release is cached. The first worker to control a tab has the release that the tab runs. */
export const updateReady = new Promise<void>((resolve) => {
  let previous = workers.controller;
  workers.addEventListener("controllerchange", () => {
    if (previous) resolve();
    previous = workers.controller;
  });
});

/** A failure means that the server is unreachable, and the next connection checks again. */
export function checkForUpdate(): void {
  workers.ready.then((registration) => registration.update()).catch(() => undefined);
}
