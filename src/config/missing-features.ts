/** Warns of flags that are ignored, and refuses those whose value asks for a feature that Keelson lacks. */
import type { BootstrapProblems } from "./bootstrap-flags";
import { asksForMore, type FlagName, flagOf, isBootstrapFlag } from "./flags";
import { BadUsage, parseSetting, type Setting, type Settings } from "./settings";

/** Returns a warning when the flag has no effect. Throws when the setting asks for a missing feature. */
function missingFeature(name: FlagName, setting: Setting): string[] {
  const { status } = flagOf(name);
  if (status.kind === "implemented" || setting.text === "") return [];
  parseSetting(name, setting);
  if (status.kind === "ignored") return [`${setting.shownAs} has no effect: ${status.reason}`];
  if (asksForMore(flagOf(name), setting.text)) throw new BadUsage(`${setting.shownAs}: ${status.reason}`);
  return [];
}

/** Throws if one of the settings asks for an unsupported feature. */
export function refuseMissingFeatures(settings: Settings): void {
  for (const [name, setting] of settings.byFlag) if (!isBootstrapFlag(name)) missingFeature(name, setting);
}

/** Like {@link refuseMissingFeatures}, but also adds the warnings, and records errors in bootstrap flags in `problems`. */
export function reportMissingFeatures(
  settings: Settings,
  problems: BootstrapProblems,
  warnings: string[],
): void {
  for (const [name, setting] of settings.byFlag) {
    const look = (): string[] => missingFeature(name, setting);
    warnings.push(...(isBootstrapFlag(name) ? problems.attempt(look, []) : look()));
  }
}
