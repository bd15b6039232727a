/** Events on etcd and on its standby. After each, the standby must follow again without help. */
import { Auth, KV } from "../../../../src/proto/gen/etcd/rpc_pb";
import type { BackupStatusJson } from "../../../../src/rest/operations/backups";
import { succeeds } from "../change";
import { pick, shuffled } from "../draw";
import { healthyIn } from "../schedule";
import { newName } from "../scratch";
import { newSecret } from "../secrets";
import { expectCause, expectOutcome } from "./expectations";
import { catchUp, type Scene, type Step } from "./scene";

const stopOrKill = ({ rng }: Scene) => pick(rng, ["stop", "kill"] as const);

async function expectRoles(
  { journal, standby }: Scene,
  user: string,
  wanted: string | undefined,
): Promise<void> {
  const startMs = performance.now();
  for (const member of standby.members)
    await journal.until(`the standby's ${member.name} has the change of ${user}`, async () => {
      const { users } = await standby.call<{ users: { name: string; roles: string[] }[] }>(
        member,
        "GET",
        "/users",
      );
      return users.find(({ name }) => name === user)?.roles.join() === wanted;
    });
  const isLate = performance.now() - startMs > 60_000;
  journal.check("standby has the source's users", isLate ? ["a change took over a minute"] : []);
}

/** Only one event causes a gap, because each further snapshot is delayed four times as long. */
export const events = {
  async "stop etcd"(scene) {
    await scene.etcd.stop(stopOrKill(scene));
    await expectCause(scene, /refused/i);
    await scene.etcd.start();
  },

  async "suspend etcd"(scene) {
    scene.etcd.server!.signal("SIGSTOP");
    await expectCause(scene, new RegExp(`${scene.etcd.linkUrl}: `));
    scene.etcd.server!.signal("SIGCONT");
  },

  async "expire the token"({ etcd, journal }) {
    // The standby's token is older than this one.
    const { token } = await etcd.call(Auth.method.authenticate, { name: "standby", password: etcd.password });
    await journal.until(
      "the token expires",
      async () => !(await succeeds(etcd.call(Auth.method.userList, {}, token), /invalid auth token/)),
    );
  },

  async "renew the certificates"(scene) {
    const { etcd } = scene;
    await etcd.stop();
    etcd.replaceCa();
    await etcd.start();
    await expectCause(scene, /certificate/);
    etcd.renewStandbyFiles();
  },

  async "change users"(scene) {
    const { etcd, rng } = scene;
    const name = newName("user");
    await etcd.call(Auth.method.userAdd, { name, password: newSecret() });
    await etcd.call(Auth.method.userGrantRole, { user: name, role: "root" });
    await expectRoles(scene, name, "root");
    etcd.password = newSecret();
    await etcd.call(Auth.method.userChangePassword, { name: "standby", password: etcd.password });
    etcd.renewStandbyFiles();
    const deletes = rng.below(2) === 0;
    if (deletes) await etcd.call(Auth.method.userDelete, { name });
    else await etcd.call(Auth.method.userRevokeRole, { name, role: "root" });
    await expectRoles(scene, name, deletes ? undefined : "");
  },

  async "upgrade etcd"({ etcd }) {
    await etcd.stop("stop");
    etcd.executable = undefined;
    await etcd.start();
  },

  async "miss a compaction"(scene) {
    const { etcd, standby, journal } = scene;
    await standby.stop(standby.members, stopOrKill(scene));
    await etcd.write(100);
    await etcd.call(KV.method.compact, { revision: BigInt(await etcd.recorded()), physical: true });
    await standby.launch();
    await catchUp(scene);
    await journal.until("the standby lists the snapshot from before its gap", async () => {
      const { snapshots } = await standby.call<{ snapshots: unknown[] }>(
        await standby.leader(),
        "GET",
        "/snapshots",
      );
      return snapshots.length > 0;
    });
  },

  /** The standby has every revision, but none is left with which it could check the history. */
  async "compact an idle etcd"(scene) {
    const { etcd, standby } = scene;
    await etcd.stopWriter();
    await catchUp(scene);
    await etcd.call(KV.method.compact, { revision: BigInt(await etcd.recorded()), physical: true });
    await standby.stop();
    await standby.launch();
    await expectOutcome(scene, ["follows"]);
    etcd.startWriter();
  },

  async "kill the leader"(scene) {
    const { standby } = scene;
    const leader = await standby.leader();
    await standby.stop([leader]);
    if (standby.members.length > 1) await catchUp(scene);
    await standby.launch([leader]);
  },

  /** The old leader's engine wakes up with writes that its successor has already copied. */
  async "suspend the leader"({ standby, journal, rng }) {
    const { server } = await standby.leader();
    server!.signal("SIGSTOP");
    await journal.linger(3_000 + rng.below(3_000));
    server!.signal("SIGCONT");
  },

  async "recover from backups"({ standby, journal, restoreFlags }) {
    const now = new Date().toISOString();
    await journal.until("the standby's log is archived", async () => {
      const status = await standby.call<BackupStatusJson>(await standby.leader(), "GET", "/backups/status");
      if (healthyIn(status).some(({ archivedUntil = "" }) => archivedUntil > now)) return true;
      throw new Error(JSON.stringify(status.destinations));
    });
    await standby.wipe();
    await standby.launch(standby.members, restoreFlags);
    await journal.until("all members of the standby vote", () => standby.hasAllVoters());
  },

  async "restart each member"(scene) {
    const { standby, rng } = scene;
    for (const member of shuffled(rng, standby.members)) {
      await standby.stop([member], "stop");
      await standby.launch([member]);
      await catchUp(scene);
    }
  },

  async "slow the link"({ etcd }) {
    etcd.slowLink();
    await etcd.writeLarge(3, 1_000_000);
    await etcd.writeLarge(1, 10);
  },

  /** The source withdraws access while the standby cannot store keys. */
  async "reach the standby's quota"(scene) {
    const { etcd, standby } = scene;
    const name = newName("user");
    await etcd.call(Auth.method.userAdd, { name, password: newSecret() });
    await expectRoles(scene, name, "");
    await standby.stop(standby.members, "stop");
    await standby.launch(standby.members, ["--quota-backend-bytes=512KiB"]);
    await etcd.writeLarge(2, 1_000_000);
    await etcd.writeLarge(1, 10);
    await expectCause(scene, /cannot store what it receives/);
    await scene.journal.linger(scene.rng.below(30_000));
    await etcd.call(Auth.method.userDelete, { name });
    await expectRoles(scene, name, undefined);
    await standby.stop(standby.members, stopOrKill(scene));
    await standby.launch();
  },
} satisfies Record<string, Step>;

export type EventName = keyof typeof events;
