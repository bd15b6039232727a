/** Keys that one action owns, so that it knows exactly what they must be. */
import type { ClusterMember } from "../../tools/cluster";
import { change, viaRest } from "./change";
import type { Keys } from "./checks/effects";
import { markedValue } from "./draw";
import { operatorPrefix } from "./epoch";
import type { World } from "./world";

const scratchPrefix = `${operatorPrefix}scratch/`;

export const newName = (kind: string): string => `${kind}-${crypto.randomUUID().slice(0, 8)}`;
export const newPrefix = (): string => `${scratchPrefix}${newName("keys")}/`;

/** The keys `from` to `to - 1`, each with its own value. */
export function numberedKeys(label: string, from: number, to: number): Keys {
  const numbers = Array.from({ length: to - from }, (_, at) => from + at);
  return Object.fromEntries(numbers.map((number) => [`k${number}`, markedValue(`${label} ${number}`, 40)]));
}

export function below(prefix: string, keys: Keys): Keys {
  return Object.fromEntries(Object.entries(keys).map(([name, value]) => [prefix + name, value]));
}

function txnOf(prefix: string, keys: Keys, deleted: readonly string[]): object {
  const operations = [
    ...Object.entries(below(prefix, keys)).map(([key, value]) => ({ put: { key, value } })),
    ...deleted.map((name) => ({ delete: { key: prefix + name } })),
  ];
  // The key never exists. An object with `then` would pass for a promise.
  return { compare: [{ key: scratchPrefix, target: "exists", exists: true }], else: operations };
}

/** Writes and deletes up to 128 keys in one transaction. */
export function writeKeys(
  world: World,
  prefix: string,
  keys: Keys,
  deleted: readonly string[] = [],
): Promise<void> {
  return change(world, "write keys", [viaRest("POST", "/txn", txnOf(prefix, keys, deleted))]);
}

/** Like {@link writeKeys}, but makes one attempt. Returns the revision. */
export async function sendKeys(
  { operator }: World,
  at: ClusterMember,
  prefix: string,
  keys: Keys,
  deleted: readonly string[] = [],
): Promise<number> {
  const body = txnOf(prefix, keys, deleted);
  return Number((await operator.call<{ revision: string }>("POST", "/txn", { at, body })).revision);
}

/** Other actions rely on a small store. */
export function clearScratch(world: World): Promise<void> {
  return change(world, "delete the action's keys", [viaRest("DELETE", `/keys?prefix=${scratchPrefix}`)]);
}
