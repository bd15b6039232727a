/** Collects the settings of each source (command line, environment, configuration file) before they are merged. */
import { hiddenPathProblem } from "../base/files/secret-path";
import { BadUsage, inPlace, type Setting } from "./bad-usage";
import { BadValue, type Secrecy } from "./flag-types";
import { type FlagName, flagOf, isFlagName } from "./flags";
import { literalTextHint } from "./literal-text";
import { relatedFormHint } from "./related-forms";
import { goneNames, oldNames } from "./old-names";
import { admitted } from "./secret-settings";

export { BadUsage, inPlace, type Setting };

/** A setting that was meant for `flag`, but does not take effect. See `rules/protections.ts`. */
export interface IgnoredSetting {
  readonly flag: FlagName;
  /** Undefined if the value was lost. */
  readonly text: string | undefined;
  /** The error, with its fix, for a rule that does not allow ignoring the setting. */
  readonly problem: string;
}

/** The effective settings by flag. Flags that are not set are absent. */
export interface Settings {
  readonly byFlag: ReadonlyMap<FlagName, Setting>;
  readonly warnings: readonly string[];
  readonly ignored: readonly IgnoredSetting[];
}

/**
 * Resolves a current or old flag name to the current one. Undefined if the name is unknown, was removed, or is now a
 * feature gate.
 */
export function flagBehind(name: string): FlagName | undefined {
  if (isFlagName(name)) return name;
  const old = oldNames.get(name);
  return old !== undefined && "flag" in old ? old.flag : undefined;
}

/** Whether `--name` without a value means true, as in Go's flag package. */
export function standsAlone(name: string): boolean {
  const flag = flagBehind(name);
  if (flag !== undefined) return flagOf(flag).type.standsAlone === true;
  return oldNames.has(name) || goneNames.get(name)?.standsAlone === true;
}

/** Returns how a flag relates to a secret. Accepts deprecated flag names too. */
export function secrecyOf(name: string): Secrecy | undefined {
  const flag = flagBehind(name);
  return (flag && flagOf(flag).type.secrecy) ?? (/(?:-file|cert)$/.test(name) ? "public-file" : undefined);
}

/** Collects the settings of one source. A later setting of the same flag replaces an earlier one. */
export class Gatherer {
  readonly byFlag = new Map<FlagName, Setting>();
  readonly warnings: string[] = [];
  readonly #ignored: IgnoredSetting[] = [];
  readonly #gates = new Map<string, Setting>();
  readonly #throughOldName = new Map<FlagName, string>();

  /** Hides a secret that was given in place of its file. */
  admit(name: string, setting: Setting): Setting {
    const { text: given, shownAs } = setting;
    const text = inPlace(shownAs, () => admitted(secrecyOf(name), given));
    if (text === given) return setting;
    const hint = literalTextHint(given.trim());
    this.warnings.push(`${shownAs}: ${hiddenPathProblem}${hint === undefined ? "" : ` (${hint})`}`);
    return { text, shownAs, hiddenText: given };
  }

  /** Stores a setting. `name` may be a current flag name or an old one. An unknown name is ignored. */
  take(name: string, given: Setting): void {
    const setting = this.admit(name, given);
    if (isFlagName(name)) {
      this.#refuseBoth(name, setting.shownAs, this.#throughOldName.get(name));
      this.byFlag.set(name, setting);
      return;
    }
    const gone = goneNames.get(name);
    if (gone !== undefined) {
      if (gone.asks?.(setting.text) === true) throw new BadUsage(`${setting.shownAs}: ${gone.reason}`);
      this.warnings.push(`${setting.shownAs} has no effect: ${gone.reason}`);
      return;
    }
    const old = oldNames.get(name);
    if (old === undefined) return;
    if ("flag" in old) {
      const present = this.byFlag.get(old.flag);
      if (!this.#throughOldName.has(old.flag)) this.#refuseBoth(old.flag, setting.shownAs, present?.shownAs);
      this.warnings.push(`${setting.shownAs} is deprecated; use ${old.flag}`);
      this.#throughOldName.set(old.flag, setting.shownAs);
      this.byFlag.set(old.flag, setting);
    } else {
      this.warnings.push(`${setting.shownAs} is deprecated; use feature-gates with ${old.gate}`);
      this.#gates.set(old.gate, setting);
    }
  }

  /** Records a setting that does not take effect. `name` may be a current flag name or an old one. */
  ignore(name: string, text: string | undefined, problem: string): void {
    const flag = flagBehind(name);
    if (flag !== undefined) this.#ignored.push({ flag, text, problem });
  }

  #refuseBoth(name: FlagName, one: string, other: string | undefined): void {
    if (other === undefined) return;
    throw new BadUsage(`${one} and ${other} set the same option; specify only ${name}`);
  }

  /**
   * Returns the collected settings. Old flags that are now feature gates are merged into --feature-gates. If a gate is
   * set both ways, --feature-gates wins.
   */
  finish(): Settings {
    if (this.#gates.size > 0) {
      const said = this.byFlag.get("feature-gates");
      const shownAs = [...this.#gates.values()].map((setting) => setting.shownAs).join(", ");
      const parts = [...this.#gates].map(([gate, setting]) => `${gate}=${setting.text}`);
      this.byFlag.set("feature-gates", {
        text: [...parts, ...(said?.text ? [said.text] : [])].join(","),
        shownAs: said === undefined ? shownAs : `${said.shownAs}, ${shownAs}`,
      });
    }
    return { byFlag: this.byFlag, warnings: this.warnings, ignored: this.#ignored };
  }
}

/** Whether an empty text means "not set" for this flag, so that the default is used. */
export function isAbsent(name: FlagName, { text }: Setting): boolean {
  return text === "" && flagOf(name).type.emptyIsAbsent === true;
}

/** Parses a setting. If it is invalid, throws a {@link BadUsage} that says where the user set it. */
export function parseSetting(name: FlagName, setting: Setting, warnings: string[] = []): unknown {
  const warn = (remark: string): void => void warnings.push(`${setting.shownAs}: ${remark}`);
  // Key commands get no hint, because they are run by a shell, which does expand such syntax.
  const hint = secrecyOf(name) === "command" ? undefined : literalTextHint(setting.text);
  try {
    const value = flagOf(name).type.parse(setting.text, warn);
    // Lists and JSON ignore surrounding whitespace, so only string values get a warning about it.
    if (
      hint !== undefined &&
      (typeof value === "string" || literalTextHint(setting.text.trim()) !== undefined)
    )
      warn(hint);
    const formHint = relatedFormHint(name, setting.text);
    if (formHint !== undefined) warn(formHint);
    return value;
  } catch (error) {
    if (!(error instanceof BadValue)) throw error;
    throw new BadUsage(`${setting.shownAs}: ${error.message}${hint === undefined ? "" : ` (${hint})`}`);
  }
}
