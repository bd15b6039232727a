/** Single keys and the cluster's label are changed by hand. */
import type { ClusterMember } from "../../../tools/cluster";
import { change, succeeds, viaCommand, viaRest } from "../change";
import { checkEverywhere, checkKeys, checkRefused } from "../checks/effects";
import { clearScratch, newName, newPrefix, writeKeys } from "../scratch";
import type { Action, World } from "../world";

export const base64url = (text: string): string => Buffer.from(text).toString("base64url");

async function editKeys(world: World): Promise<void> {
  const prefix = newPrefix();
  const [key, other] = [`${prefix}a`, `${prefix}b`];
  await writeKeys(world, prefix, { ab: "neighbor" });
  await change(world, "put a key", [
    viaRest("PUT", `/kv64/${base64url(key)}`, "first"),
    viaCommand(["ctl", "put", key, "first"]),
  ]);
  await change(world, "edit a key", [
    viaCommand(["ctl", "edit", key], { env: { EDITOR: "sed -i s/first/second/" } }),
  ]);
  await change(world, "run a transaction", [
    viaRest("POST", "/txn", {
      compare: [{ key, target: "exists", exists: false }],
      else: [{ put: { key: other, value: "right" } }],
    }),
    viaCommand(["ctl", "txn"], {
      input: `value("${key}") = "second"\n\nput ${other} right\n\nput ${other} wrong\n\n`,
    }),
  ]);
  const dryRun = viaRest("DELETE", `/keys?prefix=${prefix}`, { dryRun: true });
  await checkRefused(world, "exactly the expected keys", "a misplaced dry run", [dryRun], /: 400 /);
  await checkKeys(world, "edits", prefix, { a: "second", ab: "neighbor", b: "right" });
  const deletes = [viaRest("DELETE", `/kv64/${base64url(key)}`), viaCommand(["ctl", "del", key])];
  await change(world, "delete a key", deletes, { done: /key-not-found/ });
  await checkKeys(world, "a delete", prefix, { ab: "neighbor", b: "right" });
}

async function setLabel(world: World): Promise<void> {
  const label = { name: newName("cluster"), color: "purple" };
  await change(world, "set the label", [
    viaRest("PUT", "/label", label),
    viaCommand(["label", "set", label.name, `--color=${label.color}`]),
  ]);
  const read = (at: ClusterMember) => world.operator.call("GET", "/label", { at });
  await checkEverywhere(world, "maintenance takes effect", "the label", read, label);
}

export const editByHand: Action = {
  async run(world) {
    await editKeys(world);
    await setLabel(world);
    const removals = [viaRest("DELETE", "/label"), viaCommand(["label", "remove"])];
    await change(world, "remove the label", removals, { done: /no label/ });
    const hasLabel = (at: ClusterMember) => succeeds(world.operator.call("GET", "/label", { at }), /: 404 /);
    await checkEverywhere(world, "maintenance takes effect", "a removed label", hasLabel, false);
    await setLabel(world);
    await clearScratch(world);
  },
};
