/** After a change of members, the flags of each machine's first day cause a warning only if `--restore-from` depends on them. */
import type { ManagedJson } from "../../../../src/rest/operations/managed";
import type { ClusterMember } from "../../../tools/cluster";
import type { World } from "../world";

/** The members compare their settings every second while some differ. */
const comparedMs = 1_500;
/** A warning from before the change may take this long to clear. */
const clearedMs = 8_000;

/** The flags that really differ: the forwarders recognize a machine by its cipher suites. */
function differingFlags({ members: { serving, uncompressed } }: World): string[] {
  const isMixed = new Set(serving.map((member) => uncompressed.has(member))).size > 1;
  return ["--cipher-suites", ...(isMixed ? ["--compression"] : [])];
}

const isAboutRecovery = (text: string): boolean => text.includes("recovery with --restore-from would");

/** Whether members still run with the `--restore-from` of a recovery, which their `--peers` could not repeat. */
function isRecoveryBlocked({ members: { serving } }: World): boolean {
  const valueOf = ({ server }: ClusterMember, flag: string) =>
    server?.command.findLast((word) => word.startsWith(`${flag}=`))?.slice(flag.length + 1);
  const current = serving.map(({ peerUrl }) => peerUrl).sort();
  const isCurrent = (member: ClusterMember) =>
    Bun.deepEquals(valueOf(member, "--peers")?.split(",").sort(), current) &&
    valueOf(member, "--cluster-size") === String(current.length);
  return serving.some((member) => valueOf(member, "--restore-from")) && !serving.every(isCurrent);
}

/** Throws until every member has compared its settings with those of all others. */
async function warningsOf(world: World): Promise<string[]> {
  const { operator } = world;
  const { conditions = [], verdict } = await operator.overview();
  const { warnings = [], waiting } = await operator.call<ManagedJson>("GET", "/managed");
  const compared = conditions.filter(({ name }) => name === "shared-settings");
  if (compared.length === 0 || compared.some(({ state }) => state === "not-checked"))
    throw new Error(JSON.stringify(compared));
  const differing = differingFlags(world);
  const namesOtherFlag = (text: string): boolean =>
    text.match(/--[\w-]+/g)?.some((flag) => !differing.includes(flag)) ?? true;
  const others = [
    ...conditions.flatMap(({ state, text, remedy = "" }) => (state === "failed" ? [text, remedy] : [])),
    ...waiting.map(({ message }) => message),
    ...verdict.reasons,
  ];
  return [
    ...compared.flatMap(({ state, text }) => (state === "failed" && namesOtherFlag(text) ? text : [])),
    ...warnings,
    ...others.filter((text) => /--peers|--cluster-size/.test(text)),
  ];
}

export async function checkNoSettingsWarning(world: World, change: string): Promise<void> {
  const { journal } = world;
  const isBlocked = isRecoveryBlocked(world);
  const read = async () => {
    const found = await journal.until("the members have compared their settings", () => warningsOf(world));
    return found.filter((text) => !(isBlocked && isAboutRecovery(text)));
  };
  if (isBlocked)
    await journal.until("the status warns that a recovery would wait", async () =>
      (await warningsOf(world)).find(isAboutRecovery),
    );
  await journal.linger(comparedMs);
  await journal.linger(clearedMs, async () => (await read()).length === 0);
  journal.check(
    "no warning about settings",
    (await read()).map((text) => `after ${change}: ${text}`),
  );
}
