/** What the tests of `init systemd --install` share. */
import { expect } from "bun:test";
import type { SystemdMachine } from "./site";

export const install = "sudo keelson init systemd --install";

/** Creates the user who runs a member from a terminal. */
export const addAdmin = `echo admin:x:1000:1000::/home/admin:/bin/bash >> /etc/passwd; echo admin:x:1000: >> /etc/group
  chown admin: /home/admin`;
export const asAdmin = "setpriv --reuid=1000 --regid=1000 --clear-groups";

/** With `failingFlags`, the service fails after it has opened its data and served. No check can foresee that. */
export const addFailure = `mkdir -p /etc/systemd/system/keelson.service.d
  printf '[Service]\\nExecStartPost=/bin/sh -c "test x$$KEELSON_MAX_TXN_OPS != x666"\\n' > /etc/systemd/system/keelson.service.d/fail.conf`;
export const failingFlags = "--max-txn-ops 666";

/** The installed files, the member's process, and the place and owner of its data. */
export function stateOf(machine: SystemdMachine): Promise<string> {
  return machine.run(`find /etc /var/lib /usr/local/bin \\( -name data -o -name wal \\) -prune -o -printf '%p %C@\\n'; ls -A
    find /home /srv /var -name LOCK -printf '%p %U ' -exec cat {} \\; 2>/dev/null || true
    for pid in $(find /home /srv /var -name LOCK -exec cat {} + 2>/dev/null); do readlink /proc/$pid/exe || true; done`);
}

export async function expectRefusal(machine: SystemdMachine, command: string, reason: string) {
  const before = await stateOf(machine);
  const { code, error } = await machine.attempt(command);
  expect(error).toContain(reason);
  expect(code).not.toBe(0);
  expect(await stateOf(machine)).toBe(before);
}

export async function expectNoStart(machine: SystemdMachine, reason: string): Promise<void> {
  expect((await machine.attempt("timeout 60 systemctl start keelson")).code).toBe(1);
  await machine.untilSucceeds(`journalctl --identifier=sh | grep -F '${reason}'`);
}
