/** The app's own routes: tokens, sharing, and the endpoint that the relay asks about rights. */
import express, { type RequestHandler } from "express";
import { z } from "zod";
import { PREFIX } from "../shared/issue.ts";
import { GUESTS, MEMBERS, RIGHTS, USERS } from "../shared/users.ts";
import { recheck } from "./relay.ts";
import { rightOf, setShare, sharesOf } from "./shares.ts";
import { signToken, userOf } from "./tokens.ts";

const Login = z.object({ user: z.enum(USERS.map(({ id }) => id)) });
const Share = z.object({
  user: z.enum(GUESTS.map(({ id }) => id)),
  name: z.string().startsWith(PREFIX).max(256),
  right: z.enum(RIGHTS),
});

const isMember = (user?: string): boolean => MEMBERS.some(({ id }) => id === user);

const membersOnly: RequestHandler = async (request, response, next) => {
  if (isMember(await userOf(request.headers.authorization))) next();
  else response.status(403).send("Only members can manage sharing");
};

export const api = express.Router().use(express.json());

// This route asks for no password. Replace it with your own sign-in before anyone else can reach the server.
api.post("/token", async (request, response) => {
  const { data, error } = Login.safeParse(request.body);
  if (error) response.status(400).send(z.prettifyError(error));
  else response.json({ token: await signToken(data.user, { member: isMember(data.user) }) });
});

// The relay sends either `document`, or the `prefix` of a workspace.
api.post("/authorize", async (request, response) => {
  const user = await userOf(request.headers.authorization);
  const { document, prefix }: { document?: string; prefix?: string } = request.body ?? {};
  if (user === undefined || !(document ?? prefix)?.startsWith(PREFIX)) response.json({ right: "none" });
  else if (isMember(user)) response.json({ right: "write", prefix: PREFIX });
  else if (document !== undefined) response.json({ right: rightOf(user, document) });
  else response.json({ right: "none", documents: sharesOf(user) });
});

api.get("/shares", membersOnly, (request, response) => {
  const name = z.string().catch("").parse(request.query["name"]);
  response.json(Object.fromEntries(GUESTS.map(({ id }) => [id, rightOf(id, name)])));
});

api.post("/shares", membersOnly, async (request, response) => {
  const { data, error } = Share.safeParse(request.body);
  if (error) return void response.status(400).send(z.prettifyError(error));
  setShare(data);
  await recheck(data.user, data.name);
  response.json(data);
});
