/** Runs the checks for `--force-new-cluster-on`, and records the new fork. `forcing.ts` has the decisions. */
import { join } from "node:path";
import { hexId } from "../../base/ids";
import { forcedFileName } from "../../member/data-directory";
import type { Waiting } from "../../member/managed/protocol";
import type { Fork } from "../../state/managed-record";
import { copyRefusal } from "./copies";
import { forceDelay, forceRefusal } from "./forcing";
import type { NodeIo, NodeOptions } from "./io";
import type { LogEnd } from "./messages";
import { type Contacts, othersIn, surveyTimeoutMs } from "./survey";
import type { Volume } from "./volume";

type ForceOutcome =
  | { readonly kind: "log-damaged" }
  | { readonly kind: "refused" | "wait"; readonly waiting: Waiting }
  /** The member may be forced now, and the volume's note has the fork. */
  | { readonly kind: "forked"; readonly fork: Fork };

export class ForcedRecovery {
  /** Set when the peers are first asked. The end of the log is read once, because that scans the whole log. */
  #check: { readonly end: LogEnd; readonly sinceMs: number } | undefined;

  constructor(
    private readonly options: NodeOptions,
    private readonly io: NodeIo,
    private readonly volume: Volume,
    private readonly contacts: Contacts,
    private readonly incarnation: string,
  ) {}

  /** Stays true until the process exits. */
  get hasBegunCheck(): boolean {
    return this.#check !== undefined;
  }

  /** A flag that stays on the command line takes effect once. */
  isDue(): boolean {
    const isArmed = () => this.volume.note.mayForceAgain === true || !this.hasTakenEffect();
    return this.options.forceNewCluster === true && isArmed();
  }

  hasTakenEffect(): boolean {
    return this.io.disk.list(this.options.dataDirectory).includes(forcedFileName);
  }

  /** Asks the peers once whether the member may be forced. */
  async advance(clusterId: string): Promise<ForceOutcome> {
    const { volume, incarnation } = this;
    const { clock, rng, disk } = this.io;
    const { name, dataDirectory } = this.options;
    const end = this.#check?.end ?? volume.readLog()?.end;
    if (end === undefined) return { kind: "log-damaged" };
    const { sinceMs } = (this.#check ??= { end, sinceMs: clock.monotonicMs() });
    const waitedMs = clock.monotonicMs() - sinceMs;
    const found = await this.contacts.survey(surveyTimeoutMs);
    const refusal = copyRefusal(volume.note, incarnation, found) ?? forceRefusal(clusterId, end, found, name);
    if (refusal !== undefined) return { kind: "refused", waiting: refusal };
    const delay = forceDelay(found, othersIn(found, incarnation), waitedMs);
    if (delay !== undefined) return { kind: "wait", waiting: delay };
    const {
      retired: _retired,
      rejectedForkId: _rejected,
      mayForceAgain: _again,
      rivals: _rivals,
      ...note
    } = volume.note;
    const fork = { id: hexId(rng.bits64()), ...(note.fork && { previous: note.fork.id }), ...end };
    // A learner may not have received all that it had before its repair.
    volume.keepSetAside();
    if (this.hasTakenEffect()) disk.remove(join(dataDirectory, forcedFileName));
    await volume.store({ ...note, fork });
    return { kind: "forked", fork };
  }
}
