import { expect, test } from "./fixtures";

/** Makes the next download request answer with a body that the test feeds, and gives the test the page's clock. */
function interceptDownload() {
  const [fetchForReal, now] = [window.fetch, performance.now.bind(performance)];
  window.skippedMs = 0;
  performance.now = () => now() + window.skippedMs;
  window.fetch = (url, init) => {
    if (!init.headers.range) return fetchForReal(url, init);
    window.fetch = fetchForReal;
    const start = (body) => {
      window.download = { body, signal: init.signal };
      init.signal.addEventListener("abort", () => body.error(init.signal.reason));
    };
    return Promise.resolve(new Response(new ReadableStream({ start }), { status: 206 }));
  };
}

test("a download starts again after 30 seconds without data, but not while data trickles in", async ({
  tab,
  newTab,
  relay,
}) => {
  const reader = await newTab();
  for (const it of [tab, reader]) {
    await it.run(async () => {
      await import("/attachments.js");
    });
    await it.open("note", { relay: relay.url });
    await it.synced();
  }
  const ref = await tab.run(() => doc.attach(new Blob(["content"])));
  await tab.run(() => doc.saved("relay"));
  await reader.run(interceptDownload);
  const text = reader.run(async (ref) => (await doc.attachment(ref)).text(), ref);
  await expect.poll(() => reader.run(() => "download" in window)).toBe(true);

  const wasAborted = await reader.run(async () => {
    for (let part = 0; part < 5; part += 1) {
      download.body.enqueue(new Uint8Array(1));
      // A longer timer runs after the watchdog's, which has then seen the new time.
      await new Promise((resolve) => {
        setTimeout(resolve, 250);
      });
      window.skippedMs += 10_000;
    }
    return download.signal.aborted;
  });
  expect(wasAborted).toBe(false);
  await reader.run(() => {
    window.skippedMs += 21_000;
  });
  expect(await text).toBe("content");
});

/** Leaves the next two upload parts without a response, and gives the test the page's clock. */
function interceptUploads() {
  const [fetchForReal, now] = [window.fetch, performance.now.bind(performance)];
  [window.skippedMs, window.uploads] = [0, []];
  performance.now = () => now() + window.skippedMs;
  window.fetch = (url, init) => {
    if (init.method !== "PUT" || uploads.length === 2) return fetchForReal(url, init);
    uploads.push(init.signal);
    return new Promise((_, reject) => {
      init.signal.addEventListener("abort", () => reject(init.signal.reason));
    });
  };
}

test("an upload starts again after 30 seconds without a response, and then allows for a slow link", async ({
  tab,
  relay,
}) => {
  await tab.run(async () => {
    await import("/attachments.js");
  });
  await tab.open("note", { relay: relay.url });
  await tab.run(interceptUploads);
  await tab.run(() => doc.attach(new Blob(["content"])));
  await expect.poll(() => tab.run(() => uploads.length)).toBe(1);
  await tab.run(() => {
    window.skippedMs += 31_000;
  });
  await expect.poll(() => tab.run(() => uploads.length)).toBe(2);

  const wasAborted = await tab.run(async () => {
    window.skippedMs += 31_000;
    // A longer timer runs after the watchdog's, which has then seen the new time.
    await new Promise((resolve) => {
      setTimeout(resolve, 250);
    });
    return uploads[1].aborted;
  });
  expect(wasAborted).toBe(false);
  await tab.run(() => {
    window.skippedMs += 90_000;
  });
  await tab.run(() => doc.saved("relay"));
});

test("saved waits for a file that another tab is uploading", async ({ tab, newTab, relay }) => {
  const sibling = await newTab(tab);
  for (const it of [tab, sibling]) {
    await it.run(async () => {
      await import("/attachments.js");
    });
    await it.open("note", { relay: relay.url });
    await it.synced();
    await it.run(interceptUploads);
  }
  await tab.run(async () => {
    doc.map("files").set("scan", await doc.attach(new Blob(["content"])));
  });
  await expect.poll(() => sibling.run(() => doc.map("files").has("scan"))).toBe(true);
  await sibling.run(() => {
    window.outcome = doc.saved("relay").then(
      () => "saved",
      ({ code }) => code,
    );
  });
  await expect.poll(sibling.status).toMatchObject({ unsaved: 1, saved: { relay: false } });
  await sibling.close();
  expect(await sibling.run(() => outcome)).toBe("CLOSED");
});
