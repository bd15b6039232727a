/** The certificates of a user whom a restore has removed. */
import { expect, test } from "bun:test";
import { join } from "node:path";
import { newSecureCluster, quickFlags } from "../../tools/secure-cluster";
import { scratchDir } from "../../tools/server";
import { isAccepted, probedKey, probedValue } from "./credentials";

test("a removed user's certificate works after an undo, but not for a later user of that name", async () => {
  await using stack = new AsyncDisposableStack();
  const cluster = await newSecureCluster({ size: 1, flags: quickFlags });
  stack.defer(() => cluster.kill());
  const member = cluster.members[0]!;
  await cluster.launch(member);
  await cluster.serving();
  const snapshot = join(scratchDir("restored-name"), "before.db");
  await cluster.succeeds(`ctl put ${probedKey} ${probedValue}`);
  await cluster.succeeds("snapshot save", snapshot);
  const restore = () => cluster.succeeds("restore --yes --with-users", "--file", snapshot);
  /** The certificate is issued before its user is created, as is usual. */
  const addUser = async () => {
    const folder = scratchDir("credentials");
    await cluster.succeeds("credentials --client web", `--dir=${folder}`);
    await cluster.succeeds("ctl user add --no-password web");
    await cluster.succeeds("ctl user grant-role web root");
    return { files: join(folder, "web") };
  };

  const earlier = await addUser();
  const [, id] = /keelson restore --undo (\w+)/.exec(await restore())!;
  await cluster.succeeds(`restore --yes --undo ${id}`);
  expect(await isAccepted(member, earlier)).toBe(true);

  await restore();
  const later = await addUser();
  expect([await isAccepted(member, earlier), await isAccepted(member, later)]).toEqual([false, true]);
});
