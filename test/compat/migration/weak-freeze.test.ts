/** The freeze of etcd 3.4 and 3.5 turns off permission checks, and another alarm ends it. */
import { describe, expect, test } from "bun:test";
import { freezeMemberId } from "../../../src/base/domain/migration-freeze";
import { chooseTarget } from "../../../src/migration/choose-target";
import { LiveMigration } from "../../../src/migration/live-migration";
import { takeSnapshot } from "../../../src/migration/source";
import { Store } from "../../../src/migration/store";
import type { Display } from "../../../src/migration/target";
import { AlarmRequest_AlarmAction as Action, AlarmType } from "../../../src/proto/gen/etcd/rpc_pb";
import { scratchDir, startKeelson } from "../../tools/server";
import {
  atOnce,
  discarding,
  enableAuth,
  etcdStarter,
  pairOf,
  put,
  Stage,
  valuesOf,
  withoutFreeze,
} from "./support";

const root = { name: "root", password: "root-pw" };
const alice = { name: "alice", password: "alice-pw" };
const login = "--user=root:root-pw";
const freeze = { action: Action.ACTIVATE, memberID: freezeMemberId, alarm: AlarmType.CORRUPT };

describe.each(["3.4", "3.5"] as const)("etcd %s", (release) => {
  const startEtcd = etcdStarter(release);

  async function withUsers(stage: Stage) {
    const pair = await pairOf(stage, startEtcd(), startKeelson());
    await put(pair.source, "a");
    await pair.source.call("userAdd", alice);
    await pair.source.call("roleAdd", { name: "other" });
    await enableAuth(pair.source, root.password);
    return {
      ...pair,
      migrate: (...words: string[]) => pair.migrate("--freeze-source", ...words),
      interrupt: (...words: string[]) => pair.interrupt("--freeze-source", ...words),
      migrateByDefault: pair.migrate,
      source: stage.client(pair.from.url, root),
      rolesOnTarget: async () =>
        (await stage.client(pair.to.url, root).call("userGet", { name: "alice" })).roles,
    };
  }
  const grant = { user: "alice", role: "other" };

  test("a source with authentication is frozen only on request, because a stranger can then read it", async () => {
    await using stage = new Stage();
    const { from, source, migrate, migrateByDefault } = await withUsers(stage);
    const stranger = stage.client(from.url);
    const eve = { name: "eve", password: "eve-pw" };
    for (const words of [["--dry-run"], atOnce])
      expect(await migrateByDefault(login, ...words).refusal()).toContain("add --freeze-source,");
    expect((await source.call("alarm", {})).alarms).toEqual([]);
    expect(await stranger.call("userAdd", eve).catch(String)).toContain("user name is empty");
    await migrateByDefault(login, withoutFreeze, "--dry-run").result();

    await migrate(login, ...atOnce).result();
    await stranger.call("userAdd", eve);
    await stranger.call("userGrantRole", { user: eve.name, role: "root" });
    expect(await valuesOf(stage.client(from.url, eve))).toEqual({ a: "v" });
  });

  test("a role that a user obtains during the freeze does not reach the target", async () => {
    await using stage = new Stage();
    const { from, migrate, rolesOnTarget } = await withUsers(stage);
    const user = stage.client(from.url, alice);
    const run = migrate(login, ...atOnce);
    const request = async () => {
      while (run.child.exitCode === null)
        if (await user.call("userGrantRole", grant).catch(() => false)) return;
    };
    await Promise.all([request(), request(), request(), run.child.exited]);
    expect(await rolesOnTarget()).toEqual([]);
    const refusal = await run.refusal();
    expect(refusal).toMatch(/user "alice".*The source is frozen/);
    await migrate(login, ...atOnce, ...discarding(refusal)).result();
    expect(await rolesOnTarget()).toEqual([]);
  });

  test("nor does it if the source was frozen before the command started", async () => {
    await using stage = new Stage();
    const { from, source, migrate, interrupt, rolesOnTarget } = await withUsers(stage);
    await interrupt(login);
    await source.call("alarm", freeze);
    await stage.client(from.url, alice).call("userGrantRole", grant);
    const refusal = await migrate(login, "--yes", ...atOnce).refusal();
    expect(await migrate(login, "--dry-run").refusal()).toBe(refusal);
    await migrate(login, ...atOnce, ...discarding(refusal)).result();
    expect(await rolesOnTarget()).toEqual([]);
    const other = await stage.own(startKeelson());
    expect(await stage.migrate("--from", from.url, "--to", other.url, login, ...atOnce).refusal()).toContain(
      "review them",
    );
  });

  test.each([false, true])(
    "a failed run unfreezes the source unless access has changed: %p",
    async (changes) => {
      await using stage = new Stage();
      const { from, to } = await withUsers(stage);
      const { signal } = new AbortController();
      using source = new Store("--from", { endpoints: [from.url], login: root }, signal);
      using store = new Store("--to", { endpoints: [to.url], login: root }, signal);
      const setFreeze = source.freeze.bind(source);
      source.rejectsWrites = () => Promise.reject(new Error("interrupted"));
      source.freeze = async (on) => {
        if (changes && !on) await stage.client(from.url, alice).call("userGrantRole", grant);
        await setFreeze(on);
      };
      const display: Display = { say() {}, during: (_line, work) => work(() => {}) };
      using target = await (await chooseTarget(source, store, { display })).open();
      const migration = new LiveMigration(source, store, target, {
        display,
        freezesSource: true,
        takeSnapshot: (of, progress) => takeSnapshot(of, scratchDir("snapshot"), progress),
        following() {},
        isToldToCutOver: () => true,
      });
      expect(await migration.run().catch(String)).toContain("interrupted");
      expect(await source.isFrozen()).toBe(changes);
    },
  );

  test("the preview says what the freeze opens, and a restart closes it", async () => {
    await using stage = new Stage();
    const { from, source, migrate } = await withUsers(stage);
    expect(await migrate(login, "--dry-run").result()).toMatchObject({
      freeze: expect.stringMatching(/any client can.*Restarting/),
    });
    await migrate(login, ...atOnce).result();
    source.close();
    await from.stop();
    const { url } = await stage.own(startEtcd({ dataDir: from.dataDir, readyWhen: "serving" }));
    expect(await stage.client(url, alice).call("userGrantRole", grant).catch(String)).toContain(
      "permission denied",
    );
    expect(await put(stage.client(url, root), "b").catch(String)).toContain("corrupt");
  });

  test("a freeze that a NOSPACE alarm has ended is renewed", async () => {
    await using stage = new Stage();
    const { source, target, migrate, interrupt } = await pairOf(stage, startEtcd(), startKeelson());
    await interrupt();
    await source.call("alarm", freeze);
    for (const action of [Action.ACTIVATE, Action.DEACTIVATE])
      await source.call("alarm", { action, memberID: 1n, alarm: AlarmType.NOSPACE });
    await put(source, "accepted");
    expect(await migrate(...atOnce).result()).toMatchObject({ sourceFrozen: true });
    expect(await put(source, "late").then(() => "accepted", String)).toContain("corrupt");
    expect(await valuesOf(target)).toEqual({ accepted: "v" });
  });
});
