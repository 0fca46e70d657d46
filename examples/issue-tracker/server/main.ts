/** Serves the built app and its API, and starts the relay and the bot. */
import { once } from "node:events";
import express from "express";
import { api } from "./api.ts";
import { startBot } from "./bot.ts";
import { APP_URL, PORT } from "./config.ts";
import { startRelay } from "./relay.ts";
import { addSamples } from "./samples.ts";

await once(express().use("/api", api).use(express.static("dist")).listen(PORT, "127.0.0.1"), "listening");
await startRelay();

const issues = await startBot();
await issues.synced();
if (issues.names().length === 0) await addSamples(issues);

console.log(`The issue tracker is at ${APP_URL}/`);
