/** `ctl copy` and `ctl rename` while the history is compacted. They run in this process, to time the compaction exactly. */
import { afterAll, expect, test } from "bun:test";
import { copy, rename } from "../../src/command/ctl/copy";
import { Session } from "../../src/command/ctl/session";
import { loadCommand } from "../../src/command/commands";
import { CommandLine } from "../../src/command/framework/command-line";
import { allKeys } from "../../src/migration/cluster-reader";
import { put, Stage, valuesOf } from "../compat/migration/support";
import { startKeelson } from "../tools/server";

const stage = new Stage();
const { url } = await stage.own(startKeelson());
const client = stage.client(url);
afterAll(() => stage.disposeAsync());

/** More than the two pages that are read before the first write. */
const keysIn = (prefix: string, value: string) =>
  Object.fromEntries(Array.from({ length: 330 }, (_, at) => [prefix + at, value + at]));

async function fill(keys: Record<string, string>): Promise<void> {
  await client.call("deleteRange", allKeys);
  await Promise.all(Object.entries(keys).map(([key, value]) => put(client, key, value)));
}

let shown: Parameters<Session["show"]>[0];

/** Resolves with the error, if any. */
async function run(command: string, compacts?: "at once" | "after a write"): Promise<string | void> {
  const words = [...command.split(" "), "--prefix", `--endpoints=${url}`];
  const session = new Session(new CommandLine(await loadCommand("ctl"), words), false);
  const call = session.call.bind(session);
  session.show = (output) => void (shown = output);
  session.call = async (name, request, options) => {
    const response = await call(name, request, options);
    if (compacts === "at once" || (compacts && "succeeded" in response && response.succeeded)) {
      await put(client, "other");
      const { header } = await client.call("deleteRange", { key: Buffer.from("other") });
      await client.call("compact", { revision: header!.revision });
    }
    return response;
  };
  stage.adopt(await session.client(), (own) => own.close());
  return (words[0] === "copy" ? copy : rename)(session).catch(String);
}

test.each(["copy", "rename"])("%s reports how far it got, and its advice completes it", async (verb) => {
  await fill(keysIn("a/", "v"));
  expect(await run(`${verb} a/ b/`, "at once")).toContain("compacted; nothing was changed");
  expect(await valuesOf(client)).toEqual(keysIn("a/", "v"));
  const error = await run(`${verb} a/ b/`, "after a write");
  const written = Object.keys(await valuesOf(client)).filter((key) => key.startsWith("b/"));
  expect(error).toContain(`compacted; ${written.length} of 330 keys were`);
  expect(error).toEndWith("with --skip-existing to continue");
  expect(await run(`${verb} a/ b/ --skip-existing`)).toBeUndefined();
  expect(await valuesOf(client)).toEqual({ ...(verb === "copy" && keysIn("a/", "v")), ...keysIn("b/", "v") });
});

test.each(["copy", "rename"])("%s skips the key of a lock, and says why", async (verb) => {
  await fill({ "a/data": "v" });
  const { ID: lease } = await client.call("leaseGrant", { TTL: 600n });
  const lock = `a/job/${lease.toString(16)}`;
  await client.call("put", { key: Buffer.from(lock), lease });
  expect(await run(`${verb} a/ b/`)).toBeUndefined();
  expect(await valuesOf(client)).toEqual({
    ...(verb === "copy" && { "a/data": "v" }),
    [lock]: "",
    "b/data": "v",
  });
  expect(shown.json).toMatchObject({ skipped: 1, locks: 1 });
  expect(shown.simple!().slice(1)).toEqual(["Skipped 1 key that may belong to a lock or an election"]);
});

test("a copy into its own source keeps the values that it overwrites", async () => {
  await fill({ ...keysIn("a/", "v"), "a/old/0": "older" });
  const error = await run("copy a/ a/old/ --overwrite", "after a write");
  expect((await valuesOf(client))["a/old/old/0"]).toBe("older");
  expect(error).toBeUndefined();
});
