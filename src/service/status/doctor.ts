/** Presents the conditions as the findings of `keelson doctor`, and adds the details that only a thorough report has. */
import { type Condition, verified, warning } from "../../base/domain/condition";
import { plural } from "../../base/text/format";
import { logIntervalDefault } from "../../config/backups/schedule";
import { availabilityConditions } from "./conditions/availability";
import { isProblem, problemsOr, sentenceOf, shownGroups } from "./conditions/list";
import { type Answering, answeringIn, names } from "./conditions/measured";
import type { ClusterReport } from "./report";

/** "unknown" means that the check could not be made. */
export const findingStates = ["ok", "warn", "fail", "unknown"] as const;

/** A condition in doctor's JSON. */
export interface Finding {
  readonly check: string;
  readonly state: (typeof findingStates)[number];
  readonly text: string;
  readonly fix?: string;
  /** Marks a warning that is expected for a single local member. It is displayed as a hint. */
  readonly informational?: boolean;
}

export function findingOf(condition: Condition): Finding {
  const { name: check, state, text, remedy: fix = "", critical, reason } = condition;
  if (reason === "single-member") return { check, state: "warn", text, fix, informational: true };
  if (isProblem(condition)) return { check, state: critical === true ? "fail" : "warn", text, fix };
  return { check, state: state === "verified" ? "ok" : "unknown", text };
}

/** The state under which a finding is displayed and counted. */
export function severityOf({ state, informational }: Finding): Finding["state"] | "info" {
  return informational === true ? "info" : state;
}

/** Splits findings into problems (worst first), unchecked ones and passes. */
export function triaged(findings: readonly Finding[]) {
  const { fail = [], warn = [], info = [], unknown = [], ok = [] } = Object.groupBy(findings, severityOf);
  const counts = `${plural(fail.length, "failure")}, ${plural(warn.length, "warning")}`;
  return { counts, problems: [...fail, ...warn, ...info], unchecked: unknown, passed: ok };
}

/** One warning for each setting that differs, with each member's value. */
function settings(members: readonly Answering[]): Condition[] {
  const alike = [...Map.groupBy(members, ({ figures }) => figures.settingsHash).values()];
  if (alike.length <= 1) return [];
  if (members.some(({ machine }) => machine?.settings === undefined)) {
    const text = `Settings differ: ${alike.map(names).join(" vs. ")}.`;
    return [warning("versions", text, "Run the checks as a user with the root role to see the differences.")];
  }
  const flags = new Set(members.flatMap(({ machine }) => Object.keys(machine!.settings!)));
  return [...flags].flatMap((flag) => {
    const groups = [...Map.groupBy(members, ({ machine }) => machine!.settings![flag] ?? "not set")];
    if (groups.length === 1) return [];
    const values = groups.map(([value, group]) => `${value} on ${names(group)}`).join("; ");
    return [
      warning("versions", `Settings differ: --${flag} is ${values}.`, "Use the same value on all members."),
    ];
  });
}

function issuers(members: readonly Answering[]): Condition[] {
  const all = members.flatMap((member) =>
    (member.machine?.issuers ?? []).map((issuer) => ({ ...issuer, member })),
  );
  if (all.length === 0) return [];
  const failing = all.filter(({ problem }) => problem !== undefined);
  return problemsOr(
    [...Map.groupBy(failing, ({ name, problem }) => `${name} ${problem}`).values()].map((group) =>
      warning(
        "issuers",
        `Issuer ${group[0]!.name} on ${names(group.map(({ member }) => member))}: ${group[0]!.problem}.`,
      ),
    ),
    verified(
      "issuers",
      `No problems were found with ${[...new Set(all.map(({ name }) => name))].join(", ")}.`,
    ),
  );
}

/** Only doctor reports these, because the backups do work. */
function backupSettings({ backupSchedule }: ClusterReport): Condition[] {
  const unarchived = warning(
    "backup",
    "The log is not archived, so a recovery would lose all writes since the last backup.",
    `Run keelson backup schedule set --log-interval ${logIntervalDefault}.`,
  );
  const unguarded = warning(
    "backup",
    "No flag names the backup destination, so the members would start empty after a total loss.",
    "Start each member with --prevent-empty-start=DESTINATION.",
  );
  return [
    ...(backupSchedule?.logArchiveOff ? [unarchived] : []),
    ...(backupSchedule?.unguarded ? [unguarded] : []),
  ];
}

interface Examined {
  readonly overview: ClusterReport;
  /** What is wrong with the endpoints that the command was given. Undefined if a member runs the checks. */
  readonly problems?: readonly string[];
}

export function examineCluster(examined: Examined): Finding[] {
  return examinedConditions(examined).map(findingOf);
}

export function examinedConditions({ overview, problems }: Examined): Condition[] {
  const members = answeringIn(overview);
  const derived = availabilityConditions(overview, { problems });
  // Releases have different settings, so these are compared only when the versions agree.
  const isOneRelease = derived.some(({ name, state }) => name === "versions" && state === "verified");
  const hasAllDetails = members.every(({ machine }) => machine !== undefined);
  const differences = isOneRelease && hasAllDetails ? settings(members) : [];
  const providers = issuers(members);
  // These warnings are printed once, under their released check names.
  const detailed: Record<string, Condition[]> = { "shared-settings": differences, "issuer-keys": providers };
  const listed = overview.conditions.filter(({ name, advisory }) => !(advisory && detailed[name]?.length));
  return shownGroups([...derived, ...differences, ...providers, ...backupSettings(overview), ...listed]).map(
    (group) => ({ ...group[0]!, text: sentenceOf(group) }),
  );
}
