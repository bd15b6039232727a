import { expect, test } from "bun:test";
import { join } from "node:path";

test("the cluster secret in an operator's environment is not taken for a setting of the stopped member", async () => {
  const missing = join(import.meta.dir, "missing");
  const main = join(import.meta.dir, "../../../main.ts");
  const env = { KEELSON_SECURE: "true", KEELSON_CLUSTER_SECRET_FILE: "secret" };
  const child = Bun.spawn([process.execPath, main, "doctor", missing], { env, stderr: "pipe" });
  expect(await child.stderr.text()).toContain(`directory ${missing} does not exist`);
});
