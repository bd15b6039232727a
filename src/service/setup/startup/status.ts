/** The texts of the conditions `setup-file` and `backup-flags`. Only root sees names of users, roles and issuers. */
import {
  type Condition,
  failed,
  notChecked,
  overdue,
  verified,
  warning,
} from "../../../base/domain/condition";
import { majorityOf } from "../../../base/domain/majority";
import { listOf, plural } from "../../../base/text/format";
import { flagChoiceProblem } from "../../backups/encryption-choice";
import { copiedUsersOf, isCopied } from "../standby";
import { isSame, labelsOf, objectsIn, objectsOf, type State } from "./objects";
import type { SetupFile, SourceName } from "./sources";
import type { Tally } from "./votes";

/** How long attempts may fail for a reason that is usually temporary. */
const patienceMs = 30_000;

const wordsOf = {
  file: {
    condition: "setup-file",
    noun: "setup file",
    is: "is",
    fix: "Update the setup file to match the cluster, or run keelson apply with it. Until then, edits of the file can only remove access from these objects. Use --dry-run first: keelson apply also restores revoked access and replaced passwords.",
  },
  flags: {
    condition: "backup-flags",
    noun: "backup flags",
    is: "are",
    fix: "Update the flags to match the cluster, or change the schedule with keelson backup schedule.",
  },
} as const;

export const editedOnDisk = warning(
  "setup-file",
  "The setup file has changed since this member started.",
  "Copy the file to all members, and restart them one at a time.",
);
export const notReadRecently = notChecked(
  "setup-file",
  "The setup file is applied, but has not been checked for changes recently.",
);

export const waitsForUpgrade = notChecked(
  "setup-file",
  "Changes to the setup file are not applied during an upgrade. Use keelson apply until the upgrade is complete.",
);

export function unreadable(problem: string): Condition {
  const remedy = "Restore or correct the file before you restart this member.";
  return withDetail(failed("setup-file", "The setup file is missing or invalid.", remedy), problem);
}

function withDetail(condition: Condition, detail: string): Condition {
  const { text, remedy = "" } = condition;
  return { ...condition, forRoot: { text: `${text.slice(0, -1)}: ${detail}.`, remedy } };
}

export class Status {
  readonly #words: (typeof wordsOf)[SourceName];
  /** The start of a sentence, such as "The setup file is". */
  readonly #subject: string;

  constructor(private readonly source: SourceName) {
    this.#words = wordsOf[source];
    this.#subject = `The ${this.#words.noun} ${this.#words.is}`;
  }

  get noun(): string {
    return this.#words.noun;
  }

  get beingCompared(): Condition {
    return notChecked(this.#words.condition, `${this.#subject} being compared with the cluster.`);
  }

  lacksMajority({ same, others }: Tally): Condition {
    const { condition, noun, is } = this.#words;
    const voters = same.length + others.length;
    const text =
      `This member's ${noun} ${is} not in effect: ${majorityOf(voters)} of ${plural(voters, "voting member")} must agree, ` +
      `but ${listOf(others)} ${others.length === 1 ? "differs or is" : "differ or are"} unreachable.`;
    return warning(condition, text, `Restart all members with the same ${noun}, one at a time.`);
  }

  rejected(problem: string): Condition {
    const { condition, noun } = this.#words;
    const remedy = `Correct the ${noun} on all members, and restart them one at a time.`;
    // A missing encryption choice is the only reason to reject flags that have passed validation.
    if (this.source === "flags")
      return failed(condition, `No backups are taken: ${flagChoiceProblem}.`, remedy);
    return withDetail(failed(condition, "The setup file is not applied.", remedy), problem);
  }

  notAppliedYet(problem: string, failingForMs: number): Condition {
    const report = failingForMs < patienceMs ? notChecked : overdue;
    return report(this.#words.condition, `${this.#subject} not applied yet: ${problem}.`);
  }

  /**
   * Names the objects that differ from `agreed`, the file in effect. Flags that match the cluster have no condition.
   */
  inEffect(agreed: SetupFile, state: State): Condition | undefined {
    const { condition, noun, fix } = this.#words;
    const [listed, now] = [objectsOf(agreed, state), objectsIn(state)];
    const differing = [...listed.values()].filter(
      (one) => !isSame(one, listed, now) && !isCopied(one, state, agreed),
    );
    if (differing.length === 0) return this.source === "file" ? applied(state) : undefined;
    // Unlike other differences, this one exposes the data, so it is a failure.
    const isOpen = differing.some(({ kind }) => kind === "authentication") && !state.auth.enabled;
    const text = `The cluster differs from the ${noun}${isOpen ? ", and authentication is disabled" : ""}.`;
    return withDetail((isOpen ? failed : warning)(condition, text, fix), labelsOf(differing));
  }
}

function applied(state: State): Condition {
  const except =
    copiedUsersOf(state) === "none" ? "" : ", except for the users and roles, which are the source's";
  return verified("setup-file", `The setup file is applied${except}.`);
}
