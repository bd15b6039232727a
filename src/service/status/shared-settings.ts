/** Compares the settings and the token signing key of this member with those of the others. */
import { type Static, Type } from "@sinclair/typebox";
import { type Condition, failed, notChecked, verified, warning } from "../../base/domain/condition";
import { keelsonVersion } from "../../base/version";
import type { MemberWith } from "../../member/member";
import { emptyObject, json, peerMethod } from "../../member/requests/peer-method";
import { comparableSettings, type Setting } from "../deployment/settings";

const conditionName = "shared-settings";
const intervalMs = 5_000;

const SharedShape = Type.Object({
  version: Type.String(),
  settings: Type.Record(Type.String(), Type.String()),
  /** Equal on members that accept each other's tokens. No API shows it. */
  tokenKey: Type.String(),
});
type Shared = Static<typeof SharedShape>;
export const sharedSettingsMethod = peerMethod("shared-settings", emptyObject, json(SharedShape), 2_000);

interface Answer {
  readonly name: string;
  readonly response: Shared | undefined;
}

/** Resolves when the member stops. */
export async function compareSharedSettings(
  member: MemberWith<"cluster" | "conditions">,
  settings: readonly Setting[],
  tokenKey: () => Promise<string> | string,
): Promise<void> {
  const own = { version: keelsonVersion, settings: comparableSettings(settings) };
  member.calls.answer(sharedSettingsMethod, async () => ({ ...own, tokenKey: await tokenKey() }));
  let condition = notChecked(conditionName, "The settings have not been compared yet.");
  let atMs = 0;
  member.conditions.add(() =>
    condition.state === "verified" ? { ...condition, ageMs: member.monotonicMs() - atMs } : condition,
  );
  for (; !member.stopping; await member.pause(condition.state === "verified" ? intervalMs : intervalMs / 5)) {
    condition = judgeShared(await member.calls.callAll(sharedSettingsMethod, undefined));
    atMs = member.monotonicMs();
  }
}

export function judgeShared(answers: readonly Answer[]): Condition {
  const known = answers.flatMap(({ name, response }) => (response ? { name, ...response } : []));
  const groupsBy = (valueOf: (one: Shared) => unknown): string[] =>
    [...Map.groupBy(known, valueOf).values()]
      .map((group) =>
        group
          .map(({ name }) => name)
          .sort()
          .join(", "),
      )
      .sort();
  const byKey = groupsBy(({ tokenKey }) => tokenKey);
  if (byKey.length > 1) {
    const text = `Token signing keys differ, so members reject each other's tokens: ${byKey.join(" vs. ")}.`;
    return failed(conditionName, text, "Use the same --auth-token and the same key on all members.");
  }
  // Releases differ in their flags and defaults.
  if (groupsBy(({ version }) => version).length > 1)
    return notChecked(conditionName, "Settings are not compared during an upgrade.");
  const flags = [...new Set(known.flatMap(({ settings }) => Object.keys(settings)))]
    .filter((flag) => groupsBy(({ settings }) => settings[flag]).length > 1)
    .map((flag) => `--${flag}`);
  if (flags.length > 0) {
    const text = "Settings differ between members";
    // This is only a warning, because settings differ during every rolling change of a flag.
    return { ...warning(conditionName, `${text}.`), forRoot: { text: `${text}: ${flags.join(", ")}.` } };
  }
  return known.length === answers.length && known.length > 0
    ? verified(conditionName, "All members have the same settings and accept each other's tokens.")
    : notChecked(conditionName, "Settings cannot be compared with members that are unreachable or starting.");
}
