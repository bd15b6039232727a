import { expect, test } from "bun:test";
import { runCaptured } from "../framework/test-support";
import { migrateCommand, targetFlagsOf } from "./migrate";
import { readConnection } from "../connection-flags";

test.each([
  ["", "specify --from, --to, --from-data-dir or --to-etcd"],
  ["--from-data-dir a", "requires --data-dir"],
  ["--from-data-dir a --data-dir b --cut-over", "--cut-over cannot be used with --from-data-dir"],
  ["--data-dir b", "--data-dir requires --from-data-dir"],
  ["--from-data-dir a --from-data-dir b --from-wal-dir c --data-dir d", "one for each"],
  ["--to-etcd", "requires --data-dir"],
  ["--to-etcd --data-dir d --to a", "--to cannot be used with --to-etcd"],
  ["--from ftp://a --to ftp://b", "--from: "],
])("the flags %p are refused in one line", async (words, said) => {
  const { code, error } = await runCaptured(
    "keelson migrate",
    migrateCommand,
    words.split(" ").filter(Boolean),
  );
  expect([code, error.split("\n")]).toEqual([2, [expect.stringContaining(said), ""]]);
});

test("the cluster secret is the target's with --from or --release, and otherwise the source's", () => {
  const secrets = [{ from: "etcd" }, { release: true }, {}].map(
    (flags) => targetFlagsOf({ ...flags, to: "db", clusterSecretFile: "secret" }, {}).clusterSecretFile,
  );
  expect(secrets).toEqual(["secret", "secret", ""]);
});

test("with the cluster secret in the environment, the source's certificate is not sent to the target", () => {
  const environment = { KEELSON_SECURE: "true", KEELSON_CLUSTER_SECRET_FILE: "cluster.secret" };
  const flags = { from: "etcd", to: "db", cert: "etcd.crt", key: "etcd.key" };
  expect(targetFlagsOf(flags, environment)).toMatchObject({
    clusterSecretFile: "cluster.secret",
    cert: "",
    key: "",
  });
});

test("an error about a file of the target names the flag that was given for it", async () => {
  const errorOf = (files: { cacert?: string; toCacert?: string }) =>
    readConnection(targetFlagsOf({ to: "https://db:2379", ...files }, {}), {}, () => {}).catch(String);
  expect(await errorOf({ cacert: "a.crt", toCacert: "b.crt" })).toContain(": --to-cacert: cannot read b.crt");
  expect(await errorOf({ cacert: "a.crt" })).toContain(": --cacert: cannot read a.crt");
});
