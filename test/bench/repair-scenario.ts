/** How long a managed cluster takes to have three voters again after a member restarts with an empty volume. */
import { listed } from "../tools/cluster";
import { until } from "../tools/until";
import { runBench } from "./load";
import type { Bench, Measure, Outcome, Row, Scenario } from "./scenario";

const valueBytes = 1_024;
/** Members truncate their logs every 30 s. Before that, the new member would get entries instead of a snapshot. */
const truncationMs = 35_000;
const timeoutMs = 300_000;

/** Each phase ends with a line in the log of the repaired member. The last one ends when the leader lists it as a voter. */
const phases = [
  { key: "repair-admission", title: "until it is admitted as a learner", line: "admitted as a learner" },
  { key: "repair-offer", title: "until the leader offers a snapshot", line: "receiving a snapshot" },
  {
    key: "repair-install",
    title: "to fetch, verify and install it",
    line: "installed the leader's snapshot",
  },
] as const;

function loggedAtMs(log: string, text: string): number | undefined {
  const line = log.split("\n").find((one) => one.includes(text));
  return line === undefined ? undefined : Date.parse((JSON.parse(line) as { ts: string }).ts);
}

async function countKeys(clientUrl: string): Promise<number> {
  const range = { key: btoa("\0"), range_end: btoa("\0"), count_only: true, serializable: true };
  const answer = await fetch(`${clientUrl}/v3/kv/range`, { method: "POST", body: JSON.stringify(range) });
  return Number(((await answer.json()) as { count?: string }).count);
}

async function repair(bench: Bench): Promise<Outcome> {
  const cluster = await bench.startManagedCluster();
  const leader = await cluster.leader();
  const member = cluster.members.find((one) => one !== leader)!;
  const keys = Math.ceil(((bench.quick ? 20 : 100) * 1e6) / valueBytes);
  const fill = `put --sequential --clients 20 --in-flight 10 --no-probe --value-size ${valueBytes} --key-space ${keys} --total ${keys}`;
  const failures = [...(await runBench(leader.server!, fill.split(" "))).failures];
  await Bun.sleep(truncationMs);

  const oldId = (await cluster.voters())[member.name];
  await cluster.wipe(member);
  const logBytes = member.server!.log().length;
  const startMs = Date.now();
  await cluster.launch(member);
  const isRepaired = async (): Promise<boolean> => {
    await Bun.sleep(50);
    const voters = (await listed(leader)).filter(({ learner, id }) => !learner && id !== oldId);
    return voters.length === 3;
  };
  await until("there are three voters again", isRepaired, timeoutMs);
  const endMs = Date.now();

  await cluster.voters();
  const found = await countKeys(member.clientUrl);
  if (found !== keys) failures.push(`the repaired member has ${found} of ${keys} keys`);
  const seconds = (fromMs: number, toMs: number): Measure => ({ value: (toMs - fromMs) / 1_000 });
  const measures: Record<string, Measure> = { repair: seconds(startMs, endMs) };
  const log = member.server!.log().slice(logBytes);
  let previousMs = startMs;
  for (const { key, line } of phases) {
    const atMs = loggedAtMs(log, line);
    if (atMs === undefined) continue;
    measures[key] = seconds(previousMs, atMs);
    previousMs = atMs;
  }
  measures["repair-promotion"] = seconds(previousMs, endMs);
  return { measures, stallMs: 0, failures };
}

const rowOf = ({ key, title }: Pick<Row, "key" | "title">): Row => ({
  key,
  title,
  unit: "s",
  better: "lower",
});

export const repairScenario: Scenario = {
  name: "repair",
  heavy: true,
  isKeelsonOnly: true,
  rows: [
    { ...rowOf({ key: "repair", title: "empty volume until three voters, 100 MB" }), ownGoal: 30 },
    ...phases.map(rowOf),
    rowOf({ key: "repair-promotion", title: "to catch up and be promoted" }),
  ],
  run: repair,
};
