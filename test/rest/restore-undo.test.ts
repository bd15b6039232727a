/** The undo of a restore of keys, beside other writers. */
import { afterAll, beforeAll, beforeEach, expect, spyOn, test } from "bun:test";
import { refuse } from "../../src/base/errors";
import { RestoreClient } from "../tools/restores";
import { runCommand } from "./commands";
import { RestHarness } from "./harness";

let members: RestHarness[];
let api: RestoreClient;
let prefix: string;
let histories = 0;
beforeAll(async () => {
  members = await RestHarness.startCluster(2);
  api = new RestoreClient(members[0]!.url);
});
beforeEach(() => void (prefix = `h${++histories}/`));
afterAll(() => Promise.all(members.map((member) => member.stop())));

/** These keys take three transactions. */
const names = Array.from({ length: 150 }, (_, at) => `k${100 + at}`);
const all = (value: string) => Object.fromEntries(names.map((name) => [name, value]));
const run = (line: string, member = 0) => runCommand(members[member]!.url, `${line} --yes`.split(" "));
const put = (key: string, value: string) => api.put({ [prefix + key]: value });
const remove = (key: string) => api.ok("DELETE", `/kv/${prefix}${key}`);
const undoIn = (printed: string): string => /keelson ((?:ctl )?restore .*)$/m.exec(printed)![1]!;

async function contents(): Promise<Record<string, string>> {
  const { keys } = await api.ok<{ keys: { key: string; value: string }[] }>(
    "GET",
    `/keys?prefix=${prefix}&limit=1000`,
  );
  return Object.fromEntries(keys.map(({ key, value }) => [key.slice(prefix.length), value]));
}

async function putAll(value: string): Promise<void> {
  for (const part of [names.slice(0, 100), names.slice(100)])
    await api.ok("POST", "/txn", { then: part.map((name) => ({ put: { key: prefix + name, value } })) });
}

/** Returns the command that restores the value "good" of all keys. */
async function makeMistake(): Promise<string> {
  await putAll("good");
  const { revision } = members[0]!.server.member.state;
  await putAll("bad");
  return `restore --prefix ${prefix} --to-revision ${revision}`;
}

/** Runs `interfere` just before the second transaction of the next restore. */
function duringRestore(interfere: () => Promise<unknown>): void {
  const { member } = members[0]!.server;
  const write = member.write.bind(member);
  let transactions = 0;
  const spy = spyOn(member, "write").mockImplementation((async (operation, kind, author) => {
    if (operation.case === "txn" && ++transactions === 2) {
      spy.mockRestore();
      await interfere();
    }
    return write(operation, kind, author);
  }) as typeof write);
}

test("the printed undo reverts only the restore's own writes", async () => {
  await put("deleted", "good");
  const restore = await makeMistake();
  await remove("deleted");
  await put("added", "bad");
  duringRestore(async () => {
    // The restore has just written the first two of these keys, and has yet to write the third.
    await put("k100", "during");
    await remove("k101");
    await put("k249", "during");
    await put("new", "during");
  });
  const { code, out } = await run(restore);
  expect(code).toBe(3);
  await put("k102", "after");
  await put("k103", "good");
  const undone = await run(undoIn(out), 1);
  const { k101: _, ...bad } = all("bad");
  const theirs = { k100: "during", k102: "after", k103: "good", k249: "during", new: "during" };
  expect(await contents()).toEqual({ ...bad, added: "bad", ...theirs });
  expect(undone).toMatchObject({
    code: 3,
    error: expect.stringContaining("skipped 4 keys modified after the restore"),
  });
  expect((await run(undoIn(out))).out).toContain("0 keys written, 0 keys deleted");
});

test("an undo skips a key that is written after its preview was opened, even after a new comparison", async () => {
  const before = undoIn((await run(await makeMistake())).out)
    .split(" ")
    .at(-1);
  const preview = await api.open({ before });
  await put("k100", "theirs");
  await put("new", "theirs");
  await api.ok("POST", "/maintenance/compact", {});
  const { revision } = await api.ok("GET", `${preview}/keys`);
  expect(await api.run(`${preview}/copy`, { prefix: "", deleteAdded: true, revision })).toMatchObject({
    written: 149,
    deleted: 0,
    conflicts: 1,
  });
  expect(await contents()).toEqual({ ...all("bad"), k100: "theirs", new: "theirs" });
});

async function cancelJob(): Promise<void> {
  const { jobs } = await api.ok<{ jobs: { id: string }[] }>("GET", "/jobs");
  await api.ok("DELETE", `/jobs/${jobs[0]!.id}`);
}

test.each([
  ["canceled", cancelJob, ""],
  ["failed", () => Promise.reject(refuse("timeout")), "The outcome of the restore's last writes is unknown"],
])("a %s restore prints an undo", async (_, stop, warning) => {
  const restore = await makeMistake();
  duringRestore(() => put("k100", "during").then(stop));
  const { code, error } = await run(restore);
  expect([code, (await contents())["k101"]]).toEqual([1, "good"]);
  const undone = await run(/keelson (restore --undo [\w-]+)/.exec(error)![1]!, 1);
  expect(undone).toMatchObject({ code: 3, error: expect.stringContaining(warning) });
  expect(await contents()).toEqual({ ...all("bad"), k100: "during" });
});

test("the undo of a restore that was finished from its preview also covers the interrupted part", async () => {
  const preview = await api.open({ at: (await makeMistake()).split(" ").at(-1) });
  duringRestore(() => Promise.reject(refuse("noLeader")));
  await expect(api.run(`${preview}/copy`, { prefix })).rejects.toThrow("no leader");
  const { id } = await api.ok<{ id: string }>("POST", `${preview}/copy`, { prefix });
  await api.resultOf(id);
  await run(`restore --undo ${id}`);
  expect(await contents()).toEqual(all("bad"));
});

test("an undo that is no longer possible names the alternative", async () => {
  const undo = undoIn((await run(await makeMistake())).out);
  await api.ok("POST", "/maintenance/compact", {});
  expect((await run(undo, 1)).error).toMatch(/has been compacted.* --to-revision \d+ .* also reverts/);
  expect((await run(`${undo}0`, 1)).error).toMatch(/not found.* --to-time .* also reverts/);
  expect(await contents()).toEqual(all("good"));
});
