/** The command `keelson restore`, which restores a running cluster through a preview on one of its members. */
import { plural } from "../../base/text/format";
import { printableJson } from "../../base/text/printable-json";
import { BadUsage } from "../../config/bad-usage";
import { boolean } from "../../config/flag-types";
import type { PreviewJson } from "../../rest/operations/restore";
import { isKeyRestoreId } from "../../service/restore/restore-id";
import { withoutLeaseWarning } from "../../service/write-back/revert";
import { skippedLocksText } from "../../service/restore/wording";
import { type ObjectsResult, objectWarnings } from "../../service/write-back/tally";
import { base64Of } from "../framework/byte-text";
import { type CallWith, command } from "../framework/command-line";
import { confirm, confirmFlags } from "../framework/confirm";
import { Failure } from "../framework/failure";
import { flag, inGroup, nonEmpty, wholeNumber } from "../framework/flag";
import { complain, printBytes, printLines } from "../framework/output";
import { reportFlags } from "../framework/report";
import { clusterFlags, Remote } from "../inspect/remote";
import { safe } from "../inspect/screen";
import { destinationTimeoutMs } from "../backup/common";
import { sendRequest } from "../rest-request";
import { discardPreviousState, findRestore, listCommandText, listRestores } from "./completed";
import { findInterrupted, runOf } from "./interrupted";
import { OpenPreview, skippedExitCode } from "./open-preview";
import {
  changesOf,
  compare,
  copyRequestOf,
  type Plan,
  planLines,
  skipsOf,
  undoCommandOf,
  undoLines,
  withForecast,
} from "./plan";
import { restoresKeys, scopeOf, scopeText } from "./scope";
import { openSource, pointOf, restoreId, sourceFlags, sourceNames } from "./source";

const partialFlags = ["prefix", "only-key", "keys-only", "keep-added"];
const restoreOnlyFlags = [...partialFlags, "with-users", "print-value", "from", "series"];

export const restoreFlags = {
  ...sourceFlags,
  ...inGroup("What to restore", {
    prefix: flag(nonEmpty("prefix"), "restore only the keys with this prefix", {
      offer: "key",
      conflicts: ["only-key"],
    }),
    "only-key": flag(nonEmpty("key"), "restore only this key", { offer: "key" }),
    "keys-only": flag(boolean, "write all keys that differ, instead of replacing the whole store"),
    "keep-added": flag(boolean, "keep the keys created after the restore point; implies --keys-only"),
    "with-users": flag(boolean, "also replace users, roles, issuers and the authentication setting", {
      conflicts: partialFlags,
    }),
    "print-value": flag(boolean, "print the old value of --only-key instead of restoring it"),
  }),
  ...inGroup("After replacing the store", {
    list: flag(boolean, "list the restores that replaced the whole store", { conflicts: restoreOnlyFlags }),
    confirm: flag(restoreId, "discard the previous state, after which this restore cannot be undone", {
      conflicts: restoreOnlyFlags,
    }),
  }),
  limit: flag(wholeNumber(0, 1_000), "number of differing keys to show", { fallback: "20" }),
  ...confirmFlags,
  ...clusterFlags,
  ...reportFlags,
};

type RestoreCall = CallWith<typeof restoreFlags>;

export const restoreCommand = command({
  details:
    "Shows a preview, and prompts before it restores. Keys created after the restore point are deleted, " +
    "unless you pass --keep-added. A point in time is read from the retained " +
    "history if possible, in which case no backup is required; otherwise it is read from the archived " +
    "log. When you restore from retained history, or restore a prefix or key, only the keys that " +
    "differ are written; if that is interrupted, the command that finishes it is printed. All other restores replace the whole store atomically, and can be undone " +
    "until you discard the previous state. To undo a deletion, use keelson undelete. To restore a lost cluster, start its members with --restore-from. Exit code: 0 " +
    "success, 1 failure, 2 invalid usage, 3 some keys were skipped.",
  examples: [
    '% --to-time "5 min ago" --prefix app/',
    "% --to before-deploy --prefix /config/ --dry-run",
    "% --latest --from s3://backups/prod --identity key.txt",
    "% --file snapshot.db --yes",
  ],
  flags: restoreFlags,
  async run(call) {
    const { flags, line, say } = call;
    const chosen = [...sourceNames, "list", "confirm"].filter((name) =>
      line.flags.get(name)!.type === boolean ? line.isOn(name) : line.given(name) !== undefined,
    );
    if (chosen.length === 0)
      throw new BadUsage(
        'a source is required, such as --to-time "5 min ago", --backup, --snapshot or --file; see keelson restore --help',
      );
    if (chosen.length > 1) throw new BadUsage(`--${chosen[0]} cannot be used with --${chosen[1]}`);
    if (flags.printValue === true && flags.onlyKey === undefined)
      throw new BadUsage("--print-value requires --only-key");
    const remote = await Remote.of(flags);
    if (flags.list === true) return listRestores(remote, flags.writeOut);
    if (flags.confirm !== undefined) return discardPreviousState(remote, flags.confirm, flags);
    const undone =
      flags.undo === undefined || isKeyRestoreId(flags.undo)
        ? undefined
        : await findRestore(remote, flags.undo);
    const opening =
      (await findInterrupted(remote, flags)) ??
      (await openSource(remote, flags, flags.prefix ?? flags.onlyKey, say));
    await using open = new OpenPreview(remote, opening, flags);
    return await new Session(open, call).run(flags.withUsers ?? undone?.withUsers ?? false);
  },
});

class Session {
  constructor(
    private readonly open: OpenPreview,
    private readonly call: RestoreCall,
  ) {}

  async run(withUsers: boolean): Promise<number | void> {
    const { flags, say } = this.call;
    const preview = await this.open.ready("reading the source");
    for (const warning of preview.warnings ?? []) say(safe(`warning: ${warning}`));
    if (flags.printValue === true) return this.#printValue(flags.onlyKey!);
    const work = () => this.#restore(preview, withUsers);
    if (flags.dryRun === true || !restoresKeys(flags, preview)) return work();
    return this.open.resumable(runOf(this.call, preview), work);
  }

  async #restore(preview: PreviewJson, withUsers: boolean): Promise<number | void> {
    const { flags } = this.call;
    const plan = await this.open.closingOnSignal(this.#plan(preview, withUsers));
    const isText = flags.writeOut !== "json";
    if (isText) printLines(planLines(plan));
    const { rejection } = plan.forecast ?? {};
    const skipped = skipsOf(plan.forecast).reduce((sum, { count }) => sum + count, 0);
    if (rejection !== undefined) {
      if (!isText && flags.dryRun === true) this.#report(plan, undefined, []);
      throw new Failure(1, safe(rejection));
    }
    if (flags.dryRun === true) return this.#report(plan, undefined, ["Dry run: nothing was changed."]);
    if (plan.mode === "keys" && changesOf(plan) === 0)
      return this.#report(plan, undefined, ["Nothing to restore."]);
    if (!isText && flags.yes !== true) complain(planLines(plan).join("\n"));
    const question =
      plan.mode === "keys"
        ? `Restore ${plural(changesOf(plan) - skipped, "key")}?`
        : "Replace the whole store?";
    await this.open.closingOnSignal(confirm(flags, question));
    return plan.mode === "keys" ? this.#copy(plan) : this.#replace(plan);
  }

  async #plan(preview: PreviewJson, withUsers: boolean): Promise<Plan> {
    const { flags } = this.call;
    const { keepAdded = false, limit, undo } = flags;
    if (preview.origin === "history" && withUsers)
      throw new Failure(1, "retained history does not include users; pass --from to use a backup instead");
    const scope = scopeOf(flags, preview);
    const isPartial = restoresKeys(flags, preview);
    await this.#catchUp();
    const comparison = await compare(this.open.remote, this.open.opening, scope, limit);
    const mode = isPartial ? "keys" : "replace";
    return withForecast(this.open.remote, this.open.opening, {
      preview,
      point: pointOf(this.call.flags),
      mode,
      scope,
      isUndo: undo !== undefined,
      deletesAdded: !keepAdded,
      withUsers: withUsers && !isPartial,
      ...comparison,
    });
  }

  /** The member compares with its local state, so a linearizable read first brings that up to date. */
  async #catchUp(): Promise<void> {
    const path = "/keys?prefix64=AA&countOnly=true";
    try {
      await sendRequest(this.open.remote, { method: "GET", path, client: this.open.client });
    } catch (error) {
      if (!(error instanceof Failure)) throw error;
      const problem = `the member's data may be stale: ${error.message}`;
      if (this.call.flags.dryRun !== true)
        throw new Failure(1, `nothing was changed, because ${problem}`, { cause: error });
      this.call.say(`warning: ${problem}`);
    }
  }

  async #printValue(key: string): Promise<void> {
    const { client, preview } = this.open.opening;
    const path = `/previews/${preview.id}/value?key64=${base64Of(key)}` as const;
    const request = { method: "GET", path, client, downloadFrom: 0, allowsMissing: true } as const;
    const { pieces } = await sendRequest(this.open.remote, {
      ...request,
      timeoutMinMs: destinationTimeoutMs,
    });
    if (pieces === undefined) throw new Failure(1, safe(`key ${key} not found in ${preview.source}`));
    printBytes(Buffer.concat(await Array.fromAsync(pieces)));
  }

  async #copy(plan: Plan): Promise<number> {
    const { scope, revision } = plan;
    await this.open.keep();
    let job = "";
    const copied = await this.open.run("copy", copyRequestOf(plan), {
      what: "the restore",
      onStart: (id) => (job = id),
      ifIncomplete() {
        const undo = undoCommandOf(plan, job);
        return `some keys may have been restored; ${undo === undefined ? `the previous revision is ${revision}` : `to undo that, run ${undo}`}`;
      },
    });
    const { written, deleted, expired, conflicts, firstConflicts, dependents = 0, locks = 0 } = copied;
    const skipped = expired + conflicts + dependents + locks;
    const done =
      plan.isUndo && scope.name.length === 0 ? "Undid the restore" : `Restored ${scopeText(scope)}`;
    const result = { ...copied, ...(undoCommandOf(plan, job) !== undefined && { restore: job }) };
    this.#report(plan, result, [
      `${skipped === 0 ? done : "Partially restored"}: ${plural(written, "key")} written, ${plural(deleted, "key")} deleted${skipped === 0 ? "" : `, ${plural(skipped, "key")} skipped`}.`,
      ...(written + deleted > 0 ? undoLines(plan, job) : []),
    ]);
    const { say } = this.call;
    if (copied.withoutLease === true) say(`warning: ${withoutLeaseWarning}`);
    if (expired > 0)
      say(
        `skipped ${plural(expired, "key")} whose lease has expired; to restore one without a lease, use --only-key`,
      );
    if (locks > 0) say(safe(`skipped ${skippedLocksText(locks)}, such as ${copied.firstLocks?.[0]}`));
    if (conflicts > 0)
      say(
        safe(
          `skipped ${plural(conflicts, "key")} modified after the ${plan.isUndo ? "restore" : "preview"}, such as ${firstConflicts[0]}`,
        ),
      );
    return this.#warnOfObjects(copied) || (skipped > 0 ? skippedExitCode : 0);
  }

  /** Prints the warnings about Kubernetes, and returns the resulting exit code. */
  #warnOfObjects(result: ObjectsResult): number {
    const warnings = objectWarnings(result);
    for (const warning of warnings) this.call.say(safe(warning));
    return warnings.length > 0 ? skippedExitCode : 0;
  }

  async #replace(plan: Plan): Promise<number> {
    // Skip the staleness check with --yes: no one reviews the preview, and concurrent user changes would fail scripts.
    const fingerprint = this.call.flags.yes === true ? undefined : plan.preview.fingerprint;
    // A restore that succeeds may end this command's own access, before it has read the result.
    const login = plan.withUsers ? ". If it has succeeded, log in with a restored user and password" : "";
    const result = await this.open.run(
      "restore",
      { withUsers: plan.withUsers, fingerprint },
      { what: "the restore", checkWith: listCommandText + login },
    );
    this.#report(plan, result, [
      safe(`Replaced the store. It continues at revision ${result.revision}.`),
      "To discard the previous state, which the members retain until then:",
      safe(`  keelson restore --confirm ${result.restore}`),
      "To undo the restore instead:",
      safe(`  keelson restore --undo ${result.restore}`),
    ]);
    return this.#warnOfObjects(result);
  }

  #report(plan: Plan, result: object | undefined, lines: readonly string[]): void {
    const { flags } = this.call;
    if (flags.writeOut !== "json") return printLines(["", ...lines]);
    const { preview, mode, revision, counts, rows, forecast } = plan;
    const { source, origin, holds, warnings } = preview;
    const dryRun = flags.dryRun === true;
    const facts = { source, origin, sourceRevision: holds!.revision, warnings, mode, revision, counts, rows };
    const access = plan.withUsers ? preview.access : undefined;
    printLines([printableJson({ ...facts, access, forecast, dryRun, result })]);
  }
}
