// Follows the manual's four pages on deployment with their own commands, from the first key to a restored backup.
import assert from "node:assert/strict";
import { appendFileSync, copyFileSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { request } from "node:https";
import { dirname, join } from "node:path";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { certificate, execute, installed, missing, program, root, scratch, startRelay } from "./support.mjs";

const [RUN, ACCESS, HOSTING, CHECKLIST] = [
  "getting-started/relay",
  "relay/authentication",
  "relay/hosting",
  "relay/production",
];

/** Returns the code block of a page that contains `part`. */
function sample(page, part) {
  const blocks = readFileSync(join(root, `docs/${page}.md`), "utf8").matchAll(/^```\w+\n([^]*?)^```/gm);
  const found = [...blocks].map((match) => match[1]).find((block) => block.includes(part));
  return found ?? assert.fail(`${page} has no sample with ${part}`);
}

const skip = missing({ openssl: installed("version", "openssl"), curl: installed("--version", "curl") });

await test("the deployment pages lead to a backup of the service's documents", { skip }, async (t) => {
  const [top, home] = [scratch(), scratch()];
  const moved = (words) => words.replaceAll(/\/(etc|var\/lib)\/driftwood/g, `${top}$&`);
  const etc = moved("/etc/driftwood");
  for (const folder of [home, etc, moved("/var/lib/driftwood")]) mkdirSync(folder, { recursive: true });
  const { cert, key } = await certificate();
  const env = {
    PATH: `${dirname(program)}:${process.env.PATH}`,
    DRIFTWOOD_LISTEN: "127.0.0.1:0",
    CURL_CA_BUNDLE: cert,
  };
  const shell = async (script, cwd = home) => (await execute("sh", ["-ec", moved(script)], { cwd, env })).stdout;
  /** Starts a command line in a folder. An empty variable counts as unset. */
  const start = (line, cwd) =>
    startRelay(t, [], { ...env, DRIFTWOOD_DATA: "" }, ["sh", "-c", `cd "${cwd}"; exec ${moved(line)}`]);
  const call = (relay, token, name, body) =>
    new Promise((done, fail) => {
      const headers = { authorization: `Bearer ${token}`, "content-type": "application/json" };
      const options = { ca: readFileSync(cert), headers, method: body ? "POST" : "GET", agent: false };
      request(`https://${relay.host}/api/documents/${name}`, options, (response) =>
        done(text(response).then(JSON.parse)),
      )
        .on("error", fail)
        .end(JSON.stringify(body));
    });
  const write = async (relay, token, name) => {
    const changes = [{ op: "text", at: ["body"], index: 0, insert: name }];
    assert.deepEqual(await call(relay, token, name, { changes }), { changed: true });
  };

  await shell(sample(RUN, "--new-key"));
  copyFileSync(cert, join(home, "fullchain.pem"));
  copyFileSync(key, join(home, "privkey.pem"));
  writeFileSync(join(home, "relay.toml"), sample(RUN, "auth-key") + sample(ACCESS, "auth-rule = "));
  const [doctor, serve] = sample(RUN, " doctor").trim().split("\n");
  await shell(doctor);
  const token = (await shell(sample(RUN, "--sub ada"))).trim();
  const first = await start(serve, home);
  await write(first, token, "notes/first-try");
  await first.stop();

  appendFileSync(join(home, "relay.toml"), sample(CHECKLIST, "quota = "));
  await shell(`cp relay.toml team.pub fullchain.pem privkey.pem /etc/driftwood`);
  const unit = readFileSync(join(root, "relay/deploy/driftwood-relay.service"), "utf8");
  const setting = (name) => new RegExp(`^${name}=(.*)$`, "m").exec(unit)[1];
  const service = await start(setting("ExecStart").replace("/usr/local/bin/", ""), moved(setting("WorkingDirectory")));
  await write(service, token, "notes/plan");
  await write(service, token, "users/ada/diary");
  assert.match(await shell(sample(HOSTING, "cd /etc/driftwood")), /var\/lib\/driftwood: \d+ bytes in 2 documents/);
  const revocation = sample(ACCESS, "/api/revocations").replace("relay.example", service.host);
  assert.match(await shell(revocation), /recheck. needs --authorize-url/);

  const backup = await shell(`exec 2>&1\n${sample(CHECKLIST, " backup ")}`);
  assert.ok(backup.includes(moved("from the folder /var/lib/driftwood; a relay is running on it")), backup);
  await service.stop();
  const restored = await start(`${serve} --data ./trial`, home);
  assert.deepEqual(await call(restored, token, "notes/plan"), { body: "notes/plan" });
  assert.deepEqual(await call(restored, token, "notes/first-try"), { error: "no such document" });
});
