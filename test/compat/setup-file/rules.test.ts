/** Tests the three rules of `--apply-file` (see `src/service/setup/README.md`) on real members. */
import { expect, test } from "bun:test";
import { rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { runToEnd } from "../../tools/install";
import { ask, newSecureCluster, quickFlags } from "../../tools/secure-cluster";
import { keelsonCommand, scratchDir } from "../../tools/server";
import { until } from "../../tools/until";
import {
  change,
  completeMajority,
  expectAccess,
  fileOf,
  found,
  reader,
  restart,
  type Setup,
  untilOwnCondition,
} from "./support";

const roles = [reader("web", "a/")];
const web = { name: "web", roles: ["web"] };
const admin = { name: "admin", roles: ["root"] };

test("a user who is removed from the file loses root access, and a rollback gives it back", async () => {
  const before = { roles, users: [web, admin] };
  const after = { roles, users: [web] };
  await using cluster = await found(3, before);
  const [m1, m2, m3] = cluster.members;

  await restart(m1, after);
  await expectAccess(m1, { admin: "root", web: "a/" });
  await completeMajority(m2, after);
  for (const member of cluster.members) await expectAccess(member, { admin: "rejected", web: "a/" });
  await untilOwnCondition(m1, "setup-file", "verified");
  await untilOwnCondition(m3, "setup-file", "is not in effect");

  await completeMajority(m1, before);
  for (const member of cluster.members) await expectAccess(member, { admin: "root", web: "a/" });
});

test("an abandoned edit on a stopped member changes nothing when that member starts", async () => {
  const agreed = { roles, users: [web] };
  const abandoned = { roles, users: [{ ...web, password: "trial" }, admin] };
  await using cluster = await found(3, agreed);
  const [m1, , m3] = cluster.members;
  await untilOwnCondition(m3, "setup-file", "verified");

  await restart(m3, abandoned);
  for (const member of cluster.members)
    await expectAccess(member, { web: "a/", "web:trial": "rejected", admin: "rejected" });
  await untilOwnCondition(m3, "setup-file", "2 of 3 voting members must agree, but m1 and m2 differ");
  await untilOwnCondition(m1, "setup-file", "verified");
});

test("a password that was tried on one member and reverted is in effect after a rollout in another order", async () => {
  const withPassword = (password: string) => ({ roles, users: [{ ...web, password }] });
  await using cluster = await found(3, withPassword("old"));
  const [m1, m2, m3] = cluster.members;
  for (const password of ["new", "old"]) await restart(m1, withPassword(password));
  await restart(m2, withPassword("new"));
  await expectAccess(m2, { "web:old": "a/", "web:new": "rejected" });
  await completeMajority(m3, withPassword("new"));
  await restart(m1, withPassword("new"));
  await expectAccess(m2, { "web:old": "rejected", "web:new": "a/" });
  for (const member of cluster.members) await untilOwnCondition(member, "setup-file", "verified");
});

test("a recovered cluster compares a file with that of its backup, and keeps a revocation", async () => {
  const backups = join(scratchDir("recovery"), "backups");
  const withPassword = (password: string): Setup => ({
    roles,
    users: [{ ...web, password }, admin],
    backup: { schedule: "@yearly", to: [backups] },
  });
  await using cluster = await found(1, withPassword("old"));
  const [member] = cluster.members;
  const run = (...words: string[]) =>
    runToEnd([...keelsonCommand(), ...words, `--endpoints=${member.clientUrl}`, "--user=root:root"]);
  await change(member, "DELETE", "/users/admin");
  run("backup", "now");
  await member.stop();
  rmSync(member.dataDir, { recursive: true });

  await restart(member, withPassword("new"), { begin: ["--name", member.name, `--restore-from=${backups}`] });
  await expectAccess(member, { "web:old": "rejected", "web:new": "a/", admin: "rejected" });
  await untilOwnCondition(member, "setup-file", 'differs from the setup file: user "admin"');
  run("apply", "-f", fileOf(withPassword("new")));
  await untilOwnCondition(member, "setup-file", "verified");
  await restart(member, withPassword("edited"));
  await expectAccess(member, { "web:new": "rejected", "web:edited": "a/", admin: "root" });
});

test("a rollback makes a removed user's certificate work again, unless the name was reused", async () => {
  const folder = scratchDir("certificates");
  const path = join(folder, "apply.yaml");
  const flags = [...quickFlags, `--apply-file=${path}`];
  const cluster = await newSecureCluster({ size: 1, flags });
  await using _ = { [Symbol.asyncDispose]: () => cluster.kill() };
  const member = cluster.members[0]!;
  const names = ["returning", "reused"];
  const restartWith = async (listed: readonly string[]): Promise<void> => {
    await member.stop();
    const users = listed.map((name) => ({ name, noPassword: true, roles: ["web"] }));
    writeFileSync(path, JSON.stringify({ roles, users }));
    await cluster.launch(member);
    await cluster.serving();
    await until("the file is in effect", async () =>
      /The setup file is applied|differs from the setup file/.test(
        await (await ask(member, "/api/v1/overview", {}, cluster.rootTls)).text(),
      ),
    );
  };
  const issue = (name: string, ...users: string[]) =>
    cluster.succeeds("credentials", `--dir=${join(folder, name)}`, ...users.map((one) => `--client=${one}`));
  const works = async (files: string): Promise<boolean> => {
    const [certFile, keyFile] = [join(folder, `${files}.crt`), join(folder, `${files}.key`)];
    try {
      return (
        await ask(member, "/api/v1/keys?prefix=a/", {}, { insecureSkipVerify: true, certFile, keyFile })
      ).ok;
    } catch (error) {
      // A member closes the connection if the client certificate is revoked.
      if (["ECONNRESET", "EPIPE"].includes((error as NodeJS.ErrnoException).code!)) return false;
      throw error;
    }
  };
  const oldOnesWork = () => Promise.all(names.map((name) => works(`old/${name}`)));

  await restartWith(names);
  await issue("old", ...names);
  expect(await oldOnesWork()).toEqual([true, true]);
  await restartWith([]);
  expect(await oldOnesWork()).toEqual([false, false]);

  await cluster.succeeds("ctl user add reused --no-password");
  await cluster.succeeds("ctl user grant-role reused web");
  expect(await oldOnesWork()).toEqual([false, false]);
  await issue("new", "reused");
  await restartWith(names);
  expect(await oldOnesWork()).toEqual([true, false]);
  expect(await works("new/reused")).toBe(true);
});
