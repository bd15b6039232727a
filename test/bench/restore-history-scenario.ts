/** `keelson restore` from the retained history, whose cost must depend on the changes and not on the size of the store. */
import { GrpcClient } from "../../src/client/grpc-client";
import { benchValue } from "../../src/command/bench/requests";
import type { Server } from "../tools/server";
import { processCpuMs } from "./load";
import { lower, outcomeOf, type Scenario } from "./scenario";

const keysPerWrite = 125;
const changedKeys = 10;
const fewKeys = 10_000;
const keyOf = (number: number): string => `k/${1e7 + number}`;

/** The CPU time of the member and the command, whose output must contain `expected`. */
async function cpuMsOf(server: Server, line: string, expected: string): Promise<number> {
  const beforeMs = processCpuMs(server.pid);
  const child = Bun.spawn([server.command[0]!, ...line.split(" "), "--endpoints", server.url], { env: {} });
  const printed = await new Response(child.stdout).text();
  if ((await child.exited) !== 0 || !printed.includes(expected)) throw new Error(`${line} failed`);
  return processCpuMs(server.pid) - beforeMs + Number(child.resourceUsage()!.cpuTime.total) / 1000;
}

/** Grows the store from `from` to `keys` keys, and changes a few. */
async function measure(server: Server, from: number, keys: number) {
  const client = new GrpcClient({ endpoints: [server.url] });
  const put = async (numbers: readonly number[], value: Uint8Array) => {
    const success = numbers.map((number) => ({
      request: { case: "requestPut" as const, value: { key: Buffer.from(keyOf(number)), value } },
    }));
    return (await client.call("txn", { success })).header!.revision;
  };
  const value = benchValue(85, 1);
  for (let first = from; first < keys; first += keysPerWrite)
    await put(
      Array.from({ length: keysPerWrite }, (_, at) => first + at),
      value,
    );
  const changed = Array.from({ length: changedKeys }, (_, at) => (at * keys) / changedKeys);
  const restore = `restore --to-revision ${(await put(changed, Buffer.from(`${keys}`))) - 1n}`;
  client.close();
  return {
    list: await cpuMsOf(server, "ctl get k/ --prefix --command-timeout=5m", keyOf(keys - 1)),
    all: await cpuMsOf(server, `${restore} --dry-run`, `${changedKeys} keys to overwrite`),
    one: await cpuMsOf(server, `${restore} --only-key ${keyOf(0)} --yes`, "1 key written"),
  };
}

export const restoreHistoryScenario: Scenario = {
  name: "restore-history",
  heavy: true,
  isKeelsonOnly: true,
  rows: [
    lower("restore-one-few", "restore --only-key among 10,000 keys, CPU time", "ms"),
    lower("restore-one", "  among a million keys", "ms"),
    { ...lower("restore-one-lists", "  in lists of those", "lists"), ownGoal: 0.4 },
    lower("restore-all-few", "preview of all 10,000 keys, of which ten differ, CPU time", "ms"),
    lower("restore-all", "  of a million keys", "ms"),
    { ...lower("restore-all-lists", "  in lists of those", "lists"), ownGoal: 1 },
  ],
  async run(bench) {
    const server = await bench.start();
    const few = await measure(server, 0, fewKeys);
    const many = await measure(server, fewKeys, bench.quick ? 100_000 : 1_000_000);
    return outcomeOf({
      "restore-one-few": few.one,
      "restore-one": many.one,
      "restore-one-lists": many.one / many.list,
      "restore-all-few": few.all,
      "restore-all": many.all,
      "restore-all-lists": many.all / many.list,
    });
  },
};
