/** Reads the flags on the command line by the rules of Go's flag package. */
import { boolean } from "./flag-types";
import { flagNames, flagOf, isBootstrapFlag } from "./flags";
import { nearestName } from "./nearest";
import { goneNames, oldNames } from "./old-names";
import { shown, shownArgument } from "./secret-settings";
import {
  BadUsage,
  flagBehind,
  Gatherer,
  inPlace,
  isAbsent,
  parseSetting,
  secrecyOf,
  type Setting,
  type Settings,
  standsAlone,
} from "./settings";

/** The parsed command line: the member's settings, plus other flags such as --help and --config-file. */
interface ReadArguments extends Settings {
  readonly configFile: Setting | undefined;
  readonly wants: "server" | "check" | "help" | "version";
  /** --write-out, which is only valid with --check. */
  readonly writeOut: Setting | undefined;
}

/** Flags that are not settings of a member. */
const ownNames = ["config-file", "check", "write-out", "help", "version"];

/** All flag names. Used to suggest a name after a typing mistake. */
const namesBehindDashes = [...flagNames, ...ownNames, ...oldNames.keys()];

/**
 * Reads flags as Go's flag package does: with one or two dashes, and the value
 * after "=" or as the next argument.
 */
export function readArguments(argv: readonly string[], allowsEmpty = false): ReadArguments {
  const gatherer = new Gatherer();
  let configFile: Setting | undefined;
  let writeOut: Setting | undefined;
  let wants: ReadArguments["wants"] = "server";
  for (let i = 0; i < argv.length; i++) {
    const argument = argv[i]!;
    // "--" ends the flags. No argument may follow it.
    if (argument === "--" && i + 1 === argv.length) break;
    const match = /^--?([^=-][^=]*)(?:=(.*))?$/s.exec(argument);
    if (match === null) {
      const word = shownArgument(argument);
      throw new BadUsage(`unexpected argument "${word}"${hintBehind(argv[i - 1], word)}`);
    }
    const name = match[1] === "w" ? "write-out" : match[1]!;
    let value = match[2];
    const shownAs = `--${name}`;
    if (name === "help" || name === "h") {
      // Takes precedence over all other flags, wherever it stands.
      wants = "help";
      continue;
    }
    if (name === "version" || name === "check") {
      const asked = inPlace(shownAs, () => boolean.parse(value ?? "true"));
      if (asked && wants !== "help") wants = name;
      continue;
    }
    if (!namesBehindDashes.includes(name) && !goneNames.has(name)) {
      // Container arguments are not split by a shell, so "--flag value" can arrive as one word that contains a secret.
      const word = /^(\S+)\s/.exec(name)?.[1];
      if (word !== undefined)
        throw new BadUsage(`unknown flag "--${word} ..."; separate the flag from its value with "="`);
      const nearest = nearestName(name, namesBehindDashes);
      const hint =
        nearest === undefined
          ? `run "keelson server --help" to list all flags`
          : `did you mean --${nearest}?`;
      throw new BadUsage(`unknown flag ${shownAs}; ${hint}`);
    }
    if (value === undefined) {
      if (standsAlone(name)) value = "true";
      else if (i + 1 < argv.length) value = argv[++i]!;
      else throw new BadUsage(`${shownAs} requires a value`);
      refuseFlagAsValue(shownAs, value);
    }
    const setting = gatherer.admit(name, { text: value, shownAs });
    if (name === "config-file") configFile = setting;
    else if (name === "write-out") writeOut = setting;
    else if (allowsEmpty && value === "") gatherer.take(name, setting);
    else take(gatherer, name, setting);
  }
  return { ...gatherer.finish(), configFile, writeOut, wants };
}

/** With an unset variable, `--name $NAME --secure` would silently lose the second flag. */
function refuseFlagAsValue(shownAs: string, value: string): void {
  const name = /^--([^=]+)/.exec(value)?.[1];
  if (name !== undefined && namesBehindDashes.includes(name))
    throw new BadUsage(`${shownAs} requires a value, but is followed by --${name}`);
}

function hintBehind(previous: string | undefined, argument: string): string {
  const name = previous?.replace(/^--?/, "") ?? "";
  return previous?.startsWith("-") === true && standsAlone(name) ? `; use --${name}=${argument}` : "";
}

/**
 * Stores a flag. When a flag is repeated, the last value counts. Feature gates are combined instead, as in etcd,
 * because existing manifests rely on that. Backup recipients are combined too, because nobody would notice a dropped
 * recipient until a restore needs its key.
 */
function take(gatherer: Gatherer, name: string, setting: Setting): void {
  const flag = flagBehind(name);
  // Like Go's flag package, validate each value of a repeated flag, not just the last one.
  if (flag !== undefined && !isBootstrapFlag(flag) && !isAbsent(flag, setting)) parseSetting(flag, setting);
  const before = flag === name ? gatherer.byFlag.get(flag) : undefined;
  if ((flag === "feature-gates" || flag === "backup-recipient") && before !== undefined) {
    gatherer.take(name, { ...setting, text: `${before.text},${setting.text}` });
    return;
  }
  // Warn about a repeated flag only if Keelson implements it.
  const matters = flag !== undefined && flagOf(flag).status.kind === "implemented";
  if (matters && before !== undefined && before.text !== setting.text) {
    gatherer.warnings.push(
      `${setting.shownAs} is specified more than once; using the last value, "${shown(secrecyOf(name), setting.text)}"`,
    );
  }
  gatherer.take(name, setting);
}
