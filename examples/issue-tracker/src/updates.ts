/** Installs the service worker, and detects newer releases. */
import { showError } from "./errors.tsx";

/** A page on plain HTTP has no service worker, so it needs the server to start. */
const workers = navigator.serviceWorker as ServiceWorkerContainer | undefined;

/** A `TypeError` means that the server is unreachable, and the next connection tries again. */
function install(): void {
  if (workers && !workers.controller)
    workers.register("/sw.js").catch((error: Error) => error instanceof TypeError || showError(error));
}
install();

/** Resolves when a newer release is cached. The first worker to control a tab has the release that the tab runs. */
export const updateReady = new Promise<void>((resolve) => {
  let previous = workers?.controller;
  workers?.addEventListener("controllerchange", () => {
    if (previous) resolve();
    previous = workers.controller;
  });
});

/** A failure means that the server is unreachable, and the next connection checks again. */
export function checkForUpdate(): void {
  install();
  workers?.ready.then((registration) => registration.update()).catch(() => undefined);
}
