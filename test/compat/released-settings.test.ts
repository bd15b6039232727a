/** Server settings that a release accepted remain accepted, unless they promise a protection that they cannot give. */
import { expect, test } from "bun:test";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { ensureReleased } from "../tools/released";
import { keelsonCommand, scratchDir } from "../tools/server";

const cwd = scratchDir("settings");
writeFileSync(join(cwd, "config.yaml"), "name: a\n");
writeFileSync(join(cwd, "comment.secret"), "# replace this line with the cluster secret\n");

function check(program: readonly string[], flags: string): { code: number | null; error: string } {
  const { exitCode, stderr } = Bun.spawnSync([...program, "--check", ...flags.split(" ")], { cwd });
  return { code: exitCode, error: stderr.toString() };
}

const joining = "--name=b --join=http://127.0.0.1:1";
const file = "--config-file=config.yaml";
const key = "0123456789abcdef".repeat(4);

test.each([
  ["0.3.0", `${file} --cluster-size=3 --force-new-cluster-on=a`, "no effect without --peers"],
  ["0.3.0", `${file} --join-user=root --join-as-learner --cacert=ca.crt`, "no effect without --join"],
  ["0.3.0", `${file} --http-client-cert-auth=false`, "no effect without --listen-client-http-urls"],
  ["0.3.0", `${file} --backup-to=/backups --backup-keep=3`, "no effect without --backup-schedule"],
  ["0.3.0", `${file} --restore-to-revision=5`, "no effect without --restore-from"],
  ["0.4.0", `--restore-identity-file=${key}`, "expected a file name"],
] as const)("%s accepted %s, which is a warning", (release, flags, text) => {
  expect(check([ensureReleased(release)], flags).code).toBe(0);
  const { code, error } = check(keelsonCommand(), flags);
  expect(error).toContain(text);
  expect(error).not.toContain(key);
  expect(code).toBe(0);
});

test.each([
  [`${joining} --cacert=ca.crt`, "would connect without TLS"],
  [`${joining} --cert=a.crt --key=a.key`, "would connect without TLS"],
  [`${joining} --insecure-skip-tls-verify`, "would connect without TLS"],
  ["--client-cert-allowed-cn=web", "requires client TLS"],
  ["--peers=127.0.0.1 --cluster-secret-file=comment.secret", "only comments"],
  [`${file} --cluster-secret-file=cluster.secret`, "requires --peers"],
  [`${file} --certs-dir=missing`, "does not exist"],
  [`${file} --encryption-key-file=missing.key`, "cannot read the key"],
])("0.3.0 accepted %s, which protects nothing and is refused", (flags, text) => {
  expect(check([ensureReleased("0.3.0")], flags).code).toBe(0);
  expect(check(keelsonCommand(), flags)).toEqual({ code: 2, error: expect.stringContaining(text) });
});
