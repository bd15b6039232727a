/** The manual's drop-in that forbids writable and executable memory, under the real systemd. */
import { expect } from "bun:test";
import { copyFileSync } from "node:fs";
import { join } from "node:path";
import { buildExecutable } from "../../tools/executable";
import { manualBlock } from "../../tools/manual";
import { isolatedTest } from "../containers/isolation";
import { install } from "./installing";
import { ensureSiteTools, startSite, type SystemdMachine } from "./site";

/** Replaces only the executable, so that the unit stays as this version wrote it. */
async function replaceExecutable(machine: SystemdMachine, executable: string): Promise<void> {
  copyFileSync(executable, join(machine.home, "next"));
  await machine.run("systemctl stop keelson; install next /usr/local/bin/keelson");
}

/** On recent kernels, the AOT build restricts its own memory. Programs that it starts must not inherit that. */
async function expectJitInChildren(machine: SystemdMachine): Promise<void> {
  copyFileSync(process.execPath, join(machine.home, "bun"));
  const needsJit = 'require("bun:ffi").dlopen("libc.so.6", { getpid: {} }); console.log("loaded")';
  expect(await machine.run(`keelson ctl lock child -- ./bun -e '${needsJit}'`)).toContain("loaded");
}

isolatedTest(
  import.meta.path,
  "the AOT build runs with the drop-in, and the JIT build runs once it is removed",
  async () => {
    await using site = await startSite();
    const machine = await site.add("db-1");
    await machine.run("install -d -o 2379 /var/backups/keelson");
    await machine.run(`${install} -y -- --backup-to /var/backups/keelson --backup-schedule daily`);
    await expectJitInChildren(machine);

    await machine.run(manualBlock("deny write execute"));
    // A write calls the C library, a snapshot starts a Worker, and a backup starts a helper process.
    await machine.run("keelson ctl put greeting hello; keelson snapshot save snapshot.db");
    await machine.untilSucceeds("keelson backup now");

    await replaceExecutable(machine, buildExecutable("jit"));
    expect((await machine.attempt("systemctl start keelson")).code).toBe(1);
    await machine.untilSucceeds("journalctl --unit=keelson --lines=10 | grep MemoryDenyWriteExecute=no");
    await machine.run(`${manualBlock("allow write execute")}\nsystemctl restart keelson`);
    expect(await machine.run("keelson ctl get greeting")).toBe("greeting\nhello\n");
  },
  ensureSiteTools,
);
