/** Reads single flags as the user has set them, before the options are built and checked against each other. */
import { type FlagName, flagOf, type FlagValues } from "./flags";
import { BadUsage, parseSetting, type Settings } from "./settings";

export class GivenSettings {
  constructor(private readonly settings: Settings) {}

  /** An empty value counts as not given. */
  has(name: FlagName): boolean {
    return (this.settings.byFlag.get(name)?.text ?? "") !== "";
  }

  /** Parses the setting, or else the default. Throws {@link BadUsage} if it is invalid. */
  value<Name extends FlagName>(name: Name): FlagValues[Name] {
    const setting = this.settings.byFlag.get(name) ?? { text: flagOf(name).fallback ?? "", shownAs: name };
    return parseSetting(name, setting) as FlagValues[Name];
  }

  shownAs(name: FlagName): string {
    return this.settings.byFlag.get(name)?.shownAs ?? `--${name}`;
  }

  refuse(name: FlagName, problem: string): never {
    throw new BadUsage(`${this.shownAs(name)}: ${problem}`);
  }
}
