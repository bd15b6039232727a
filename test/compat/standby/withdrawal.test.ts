/** Access that the source withdraws ends on the standby, whatever stalls the keys, and a promotion says what it lacks. */
import { expect, test } from "bun:test";
import { writeFileSync } from "node:fs";
import { outdatedPasswordsWarning } from "../../../src/state/standby/outdated-passwords";
import { AlarmRequest_AlarmAction as AlarmAction, AlarmType } from "../../../src/proto/gen/etcd/rpc_pb";
import { untilCondition } from "../../tools/conditions";
import { type startEtcd, startKeelson } from "../../tools/server";
import { until } from "../../tools/until";
import { etcdReleases } from "../migration/etcd-releases";
import { bytes, enableAuth, put, quickEtcd, Stage, startWriters, withoutFreeze } from "../migration/support";
import { putLarge } from "./slow-source";
import {
  addReader,
  compactAll,
  fileWith,
  outcomeOf,
  patienceMs,
  putMany,
  root,
  rootFlags,
  rootHeaders,
  startStandby,
  untilCaughtUp,
  untilWithdrawn,
} from "./support";

const isUnhealthy = async (url: string): Promise<boolean> => !(await fetch(`${url}/health`)).ok;

async function standbyWithReader(stage: Stage, start: typeof startEtcd, flags: string[] = []) {
  const server = await stage.own(start());
  const source = stage.client(server.url, root);
  await put(source, "key");
  await addReader(source, "eve");
  await enableAuth(source, root.password);
  const passwordFile = fileWith(root.password);
  const standby = await startStandby(stage, server.url, [...rootFlags(passwordFile), ...flags]);
  await untilCaughtUp(standby);
  const read = (password = "old") =>
    outcomeOf(stage.client(standby.url, { name: "eve", password }).call("range", { key: bytes("key") }));
  expect(await read()).toBe("accepted");
  const release = (...words: string[]) =>
    stage.migrate("--release", "--to", standby.url, "--to-user=root:secret", ...words);
  return { server, source, standby, copy: stage.client(standby.url, root), read, release, passwordFile };
}

test.each(etcdReleases)("a standby at its quota withdraws access: etcd %s", async (_, start) => {
  await using stage = new Stage();
  const { source, standby, copy, read, release } = await standbyWithReader(stage, start, [
    "--quota-backend-bytes=2MiB",
  ]);
  await putLarge(source, "large/", 20, 200_000);
  await untilCondition(standby.url, "standby", "cannot store what it receives", rootHeaders, patienceMs);
  await untilCondition(standby.url, "standby", "behind its source", rootHeaders, patienceMs);
  await source.call("userDelete", { name: "eve" });
  await untilWithdrawn(copy, "eve");
  const run = release("--old-passwords=keep");
  await run.result();
  const isWritable = (await outcomeOf(put(copy, "own"))) === "accepted";
  expect(isWritable || run.said().includes("has a NOSPACE alarm")).toBe(true);
  expect(await read()).toContain("authentication failed");
});

test("a standby withdraws access while its source has a CORRUPT alarm", async () => {
  await using stage = new Stage();
  const { source, standby, copy } = await standbyWithReader(stage, quickEtcd);
  await source.call("alarm", { action: AlarmAction.ACTIVATE, alarm: AlarmType.CORRUPT, memberID: 1n });
  await untilCondition(standby.url, "standby", "has a CORRUPT alarm", rootHeaders, patienceMs);
  await source.call("userDelete", { name: "eve" });
  await untilWithdrawn(copy, "eve");
});

test.each(etcdReleases)(
  "a source that rejects the standby ends password logins: etcd %s",
  async (_, start) => {
    await using stage = new Stage();
    const { server, source, standby, read, passwordFile } = await standbyWithReader(stage, start);
    await source.call("userChangePassword", { name: "root", password: "rotated" });
    const renewed = { name: "root", password: "rotated" };
    await stage.client(server.url, renewed).call("userDelete", { name: "eve" });
    const isSuspended = () => Bun.sleep(500).then(async () => (await read()).includes("suspended"));
    await until("logins are suspended", isSuspended, patienceMs);
    await until("it says why", () =>
      standby.log().includes("check --standby-user and --standby-password-file"),
    );

    writeFileSync(passwordFile, renewed.password);
    await untilWithdrawn(stage.client(standby.url, renewed), "eve");
    expect(await outcomeOf(stage.client(standby.url, root).call("userList", {}))).toContain(
      "authentication failed",
    );
  },
);

test.concurrent("a replaced root password stays suspended on loopback until the source is lost", async () => {
  await using stage = new Stage();
  const { server, source, standby } = await standbyWithReader(stage, quickEtcd);
  const login = () =>
    Bun.sleep(500).then(() => outcomeOf(stage.client(standby.url, root).call("userList", {})));
  await source.call("userChangePassword", { name: "root", password: "rotated" });
  await until("the standby is behind", () => Bun.sleep(500).then(() => isUnhealthy(standby.url)), patienceMs);
  expect(await login()).toContain("suspended");
  await server.kill();
  await until("root can log in", async () => (await login()) === "accepted", patienceMs);
});

test.concurrent(
  "a cut-over that waits for a writer does not keep the standby from withdrawing access",
  async () => {
    await using stage = new Stage();
    const { server, source, standby, copy } = await standbyWithReader(stage, quickEtcd);
    startWriters(source, "busy/");
    const run = stage.migrate(
      "--from",
      server.url,
      "--to",
      standby.url,
      "--user=root:secret",
      "--cut-over",
      withoutFreeze,
    );
    await run.says("waiting for writes");
    await source.call("userDelete", { name: "eve" });
    await untilWithdrawn(copy, "eve");
    expect(run.child.exitCode).toBeNull();
  },
);

test("a standby that waits for a snapshot copies the revocations of a Keelson source", async () => {
  await using stage = new Stage();
  const { server, source, standby, copy } = await standbyWithReader(stage, startKeelson);
  // After two gaps, the next snapshot is delayed for a minute.
  let restarted = standby;
  for (const round of [1, 2]) {
    await restarted.kill();
    await putMany(source, "gap/", 3);
    await compactAll(source);
    restarted = await startStandby(stage, server.url, rootFlags(), restarted);
    if (round === 1) await untilCaughtUp(restarted);
  }
  const init = { method: "POST", headers: rootHeaders };
  expect((await fetch(`${server.url}/api/v1/users/eve/revoke-credentials`, init)).ok).toBe(true);
  const { generations } = await source.call("moveIn", {});
  expect(generations.map(({ user }) => user)).toEqual(["eve"]);
  const hasCopied = async () => Bun.deepEquals((await copy.call("moveIn", {})).generations, generations);
  await until("the revocation is copied", hasCopied);
  expect((await copy.call("range", { key: bytes("gap/0") })).kvs[0]!.version).toBe(1n);
});

test.each(etcdReleases)(
  "a promotion says when the passwords were copied: etcd %s",
  async (version, start) => {
    await using stage = new Stage();
    const { server, source, release } = await standbyWithReader(stage, start);
    const changedAt = new Date().toISOString();
    await source.call("userChangePassword", { name: "eve", password: "new" });
    await server.kill();
    const run = release("--old-passwords=keep");
    const { passwordsCopiedAt } = (await run.result()) as { passwordsCopiedAt: string };
    expect(passwordsCopiedAt < changedAt).toBe(true);
    expect(run.said()).toContain("the passwords were last copied from the source at");
    if (version === "3.4") expect(run.said()).toContain(outdatedPasswordsWarning);
  },
);

test.each([
  ["keep", "accepted"],
  ["remove", "authentication failed"],
])(
  "a promotion with suspended passwords needs --old-passwords, and after %s: %s",
  async (choice, outcome) => {
    await using stage = new Stage();
    const { server, source, standby, copy, read, release } = await standbyWithReader(stage, quickEtcd);
    // The first change is copied at once. The snapshot for the second has to wait.
    await source.call("userChangePassword", { name: "eve", password: "leaked" });
    await until("the password is copied", async () => (await read("leaked")) === "accepted", patienceMs);
    await source.call("userChangePassword", { name: "eve", password: "new" });
    await untilCondition(standby.url, "standby", "Password logins are suspended", rootHeaders, patienceMs);
    await server.kill();

    expect(await release().refusal()).toMatch(/--old-passwords=remove.*--old-passwords=keep/);
    expect(await read("leaked")).toContain("suspended");
    expect(await outcomeOf(put(copy, "own"))).toContain("standby");

    await release(`--old-passwords=${choice}`).result();
    expect(await read("leaked")).toContain(outcome);
    await copy.call("userChangePassword", { name: "eve", password: "new" });
    expect(await read("new")).toBe("accepted");
  },
);
