/** Parses the combined settings into a value for every flag. */
import type { BootstrapProblems } from "./bootstrap-flags";
import { type FlagName, flagNames, flagOf, type FlagValues, isBootstrapFlag, type Refuse } from "./flags";
import { BadUsage, parseSetting, type Setting, type Settings } from "./settings";

export interface ParsedFlags {
  /** Tells a flag that is set from one that has its default. */
  readonly settings: Settings;
  readonly values: FlagValues;
  /** The flag, variable or line of the configuration file that set a flag, for messages. */
  readonly shown: (name: FlagName) => string;
  readonly refuse: Refuse;
}

/** Throws {@link BadUsage} for an invalid value, except that of a bootstrap flag, which is recorded in `problems`. */
export function parseFlags(settings: Settings, problems: BootstrapProblems, warnings: string[]): ParsedFlags {
  const shown = (name: FlagName): string => settings.byFlag.get(name)?.shownAs ?? `--${name}`;
  const refuse = (name: FlagName, problem: string): never => {
    throw new BadUsage(`${shown(name)}: ${problem}`);
  };
  return { settings, values: typedValues(settings, problems, warnings), shown, refuse };
}

/** The parsed value of each flag: its setting, or else the default. */
function typedValues(settings: Settings, problems: BootstrapProblems, warnings: string[]): FlagValues {
  const values: Partial<Record<FlagName, unknown>> = {};
  for (const name of flagNames) {
    const setting = settings.byFlag.get(name);
    const { fallback, type } = flagOf(name);
    const ofDefault = fallback === undefined ? undefined : type.parse(fallback);
    const read = (one: Setting): unknown => parseSetting(name, one, warnings);
    if (setting === undefined) values[name] = ofDefault;
    else if (isBootstrapFlag(name)) values[name] = problems.attempt(() => read(setting), ofDefault);
    else values[name] = read(setting);
  }
  // These files may be created while the member runs, so a hidden value may still be a path. Their readers hide it.
  for (const name of ["s3-credentials-file", "restore-identity-file"] as const)
    values[name] = settings.byFlag.get(name)?.hiddenText ?? values[name];
  return values as FlagValues;
}
