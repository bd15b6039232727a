/** `--check` reports each setting that would have no effect, including when a configuration file is used. */
import { expect, test } from "bun:test";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { keelsonCommand, scratchDir } from "../tools/server";

const cwd = scratchDir("settings");
writeFileSync(join(cwd, "config.yaml"), "name: a\n");
writeFileSync(join(cwd, "comment.secret"), "# replace this line with the cluster secret\n");

function check(flags: string): { code: number | null; error: string } {
  const { exitCode, stderr } = Bun.spawnSync([...keelsonCommand(), "--check", ...flags.split(" ")], { cwd });
  return { code: exitCode, error: stderr.toString() };
}

const joining = "--name=b --join=http://127.0.0.1:1";
const file = "--config-file=config.yaml";
const key = "0123456789abcdef".repeat(4);

test("a key in place of a file name is a warning that does not show the key", () => {
  const { code, error } = check(`--restore-identity-file=${key}`);
  expect(error).toContain("expected a file name");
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
  [`${file} --cluster-size=3`, "--cluster-size: requires --peers"],
  [`${file} --force-new-cluster-on=a`, "--force-new-cluster-on: requires --peers"],
  [`${file} --join-user=root`, "--join-user: requires --join"],
  [`${file} --cacert=ca.crt`, "--cacert: requires --join"],
  [`${file} --http-client-cert-auth=false`, "--http-client-cert-auth: requires a separate listener"],
  [`${file} --backup-to=/backups`, "--backup-to: requires --backup-schedule"],
  [`${file} --restore-to-revision=5`, "--restore-to-revision: requires --restore-from"],
])("%s is refused", (flags, text) => {
  expect(check(flags)).toEqual({ code: 2, error: expect.stringContaining(text) });
});
