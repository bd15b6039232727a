/** The subcommands of `keelson snapshot` for the snapshots that members store in their data directories. */
import { isSnapshotName } from "../../service/snapshots/snapshot-info";
import { BadUsage } from "../../config/bad-usage";
import { command } from "../framework/command-line";
import { confirm, confirmFlags } from "../framework/confirm";
import { Failure } from "../framework/failure";
import { flag, nonEmpty, type ValuesOf } from "../framework/flag";
import { printLines } from "../framework/output";
import { withProgress } from "../framework/progress";
import { printFacts, progressOf, type ReportFlags, reportFlags } from "../framework/report";
import { clusterFlags, Remote } from "../inspect/remote";
import { bytes, safe } from "../inspect/screen";
import { runJob } from "../rest-job";
import { getBody, ignoreFailure, sendRequest } from "../rest-request";
import { recipientFlags, recipientsOf } from "./age-files";
import { downloadSnapshot, requireNewFile } from "./save";
import { printResult, printTable, timeOf } from "../result";

type StoredFlags = ValuesOf<typeof clusterFlags> & ReportFlags;

const checkWith = "keelson snapshot list";
/** Longer than the timeout of a request between members, so that the member can report that error. */
const timeoutMinMs = 15_000;

function pathOf(name: string): `/snapshots/${string}` {
  if (isSnapshotName(name)) return `/snapshots/${name}`;
  throw new BadUsage(safe(`"${name}" is not the name of a stored snapshot; see ${checkWith}`));
}

export const takeCommand = command({
  summary: "take a snapshot and store it in a member's data directory",
  examples: ["%", "% --member db-2"],
  flags: {
    member: flag(
      nonEmpty("member"),
      "name or ID of the member to take the snapshot on (default: the endpoint)",
      {
        offer: "member",
      },
    ),
    ...clusterFlags,
    ...reportFlags,
  },
  async run({ flags }) {
    const request = { path: "/snapshots", body: { member: flags.member } } as const;
    const options = { what: "the snapshot", progress: progressOf(flags), checkWith };
    const taken = await runJob(await Remote.of(flags), request, options);
    printResult(
      flags,
      taken,
      safe(`Stored snapshot ${taken.name} (revision ${taken.revision}, ${bytes(Number(taken.bytes))}).`),
    );
  },
});

export async function listStored(flags: StoredFlags, say: (line: string) => void): Promise<void> {
  const remote = await Remote.of(flags);
  const { body, client } = await sendRequest(remote, {
    method: "GET",
    path: "/snapshots",
    timeoutMinMs,
  });
  if (flags.writeOut === "json") return printResult(flags, body);
  const { snapshots, silent } = body!;
  // Without a leader, the names may be unavailable. The list then shows IDs.
  const named = await getBody(remote, "/members?serializable=true", { client }).catch(ignoreFailure);
  const nameOf = (id: string) => safe(named?.members.find((one) => one.id === id)?.name || id);
  if (snapshots.length === 0) printLines(["No stored snapshots."]);
  else
    printTable(
      [
        { head: "SNAPSHOT", cell: ({ name }) => safe(name) },
        { head: "MEMBER", cell: ({ member }) => nameOf(member) },
        { head: "TAKEN", cell: ({ takenAt }) => timeOf(takenAt) },
        { head: "REVISION", right: true, cell: ({ revision }) => safe(revision) },
        { head: "SIZE", right: true, cell: (one) => bytes(Number(one.bytes)) },
      ],
      snapshots,
      { isWhole: true },
    );
  if (silent.length > 0)
    say(`warning: snapshots on unreachable members are not listed: ${silent.map(nameOf).join(", ")}`);
}

export async function verifyStored(name: string, flags: StoredFlags): Promise<void> {
  const request = { path: `${pathOf(name)}/verify`, isReadOnly: true, timeoutMinMs } as const;
  const options = { what: "the verification", progress: progressOf(flags) };
  const verdict = await runJob(await Remote.of(flags), request, options);
  if (flags.writeOut === "json") printResult(flags, verdict);
  else if (verdict.sound) printLines([`Snapshot ${name} is intact.`]);
  if (!verdict.sound) throw new Failure(1, safe(`snapshot ${name} is damaged: ${verdict.problem}`));
}

export const downloadCommand = command({
  summary: "download a stored snapshot and verify the file",
  usage: "<name> <file>",
  offers: [[], "file"],
  examples: ["% 8e9e05c52164694d-20300102T030405Z-r42 a.db"],
  flags: { ...recipientFlags, ...clusterFlags, ...reportFlags },
  async run({ arguments: [name, file], flags }) {
    const path = pathOf(name);
    const recipients = recipientsOf(flags);
    requireNewFile(file);
    const remote = await Remote.of(flags);
    const { client, body } = await sendRequest(remote, { method: "GET", path, timeoutMinMs });
    const facts = await withProgress(
      (report) => downloadSnapshot(remote, client, { ...body!, name }, { file, recipients }, report),
      progressOf(flags),
    );
    printFacts(flags, { file, ...facts });
  },
});

export const deleteCommand = command({
  summary: "delete a stored snapshot",
  usage: "<name>",
  examples: ["% 8e9e05c52164694d-20300102T030405Z-r42"],
  flags: { ...confirmFlags, ...clusterFlags },
  async run({ arguments: [name], flags }) {
    const path = pathOf(name);
    const remote = await Remote.of(flags);
    const { body } = await sendRequest(remote, { method: "GET", path, timeoutMinMs });
    const snapshot = safe(`snapshot ${name} (${timeOf(body!.takenAt)}, ${bytes(Number(body!.bytes))})`);
    const report = (deleted: boolean, text: string) =>
      printResult(flags, { name, deleted, dryRun: flags.dryRun }, text);
    if (flags.dryRun === true) return report(false, `Would delete ${snapshot}.`);
    await confirm(flags, `Delete ${snapshot}?`);
    await sendRequest(remote, { method: "DELETE", path, checkWith, timeoutMinMs });
    report(true, `Deleted ${snapshot}.`);
  },
});
