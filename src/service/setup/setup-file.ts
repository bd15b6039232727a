/** Reads a setup from a YAML file, and its passwords from the files and variables that it names. */
import { existsSync } from "node:fs";
import { dirname, resolve } from "node:path";
import { type Document, isMap, isScalar, isSeq, visit } from "yaml";
import { pasteMistakeOf } from "../../base/files/paste-mistakes";
import { hidden } from "../../base/files/secret-path";
import { hasTypographicQuotes } from "../../base/text/typographic-quotes";
import { BadText } from "../../base/files/saved-text";
import { onlySecretOf, pasteWarningOf, readSmallFile } from "../../base/files/secret-file";
import { BadUsage } from "../../config/bad-usage";
import { admitted } from "../../config/secret-settings";
import type { ServerOptions } from "../../config/server-options";
import { isNothing, isTemplate, pairsOf, resolved, templateProblem, YamlFile } from "../../config/yaml-file";
import { passwordBytesMax } from "../auth/passwords";
import { BadSetup, Field, type Source } from "./field";
import type { PasswordSources } from "./section";
import { readSetup, type Setup, unknownPassword } from "./setup";

type Environment = Readonly<Record<string, string | undefined>>;

export const setupBytesMax = 1024 ** 2;
const passwordFileBytesMax = 4_096;

/** Throws {@link BadUsage} with the line and the fix. */
export function openSetupFile(path: string, environment: Environment, hooks: Hooks = {}): Setup {
  const bytes = readOrRefuse(path, setupBytesMax, (problem) => {
    throw new BadUsage(problem);
  });
  return parseSetupFile(bytes, { name: path, directory: dirname(path), environment, ...hooks });
}

/** Reads a server's `--apply-file`. Undefined without that flag. Throws {@link BadUsage}. */
export function openApplyFile(
  { applyFile, backupSchedule, managed, settingOrigins }: ServerOptions,
  environment: Environment,
  hooks: Hooks = {},
): Setup | undefined {
  if (applyFile === undefined) return undefined;
  try {
    const setup = openSetupFile(applyFile, environment, hooks);
    if (managed?.isSecure === true && setup.authentication === false)
      throw new BadUsage(
        `${applyFile} has "authentication: false", which --secure does not allow; remove it`,
      );
    if (setup.backup === undefined || backupSchedule === undefined) return setup;
    const fix =
      backupSchedule === "off" ? 'to turn backups off, remove "backup" from the file' : "remove one";
    throw new BadUsage(
      `${applyFile} and ${settingOrigins["backup-schedule"]} both set the backup schedule; ${fix}`,
    );
  } catch (error) {
    throw error instanceof BadUsage
      ? new BadUsage(`${settingOrigins["apply-file"]}: ${error.message}`)
      : error;
  }
}

interface Origin extends Hooks {
  /** The file's name in messages. */
  readonly name: string;
  /** Where relative paths of password files start. */
  readonly directory: string;
  readonly environment: Environment;
}

interface Hooks {
  /** Called for a value that is valid, but probably not what its author meant. */
  readonly warn?: (warning: string) => void;
  /** Called with the path of each password file. */
  readonly beforeRead?: ((path: string) => void) | undefined;
}

/** Throws {@link BadUsage} with the line and the fix. */
export function parseSetupFile(bytes: Uint8Array, origin: Origin): Setup {
  return parseWith(passwordSources(origin), bytes, origin);
}

interface SetupOutline {
  /** With a placeholder for each password. */
  readonly setup: Setup;
  /** As written, so they may be relative to the setup file. */
  readonly passwordFiles: readonly string[];
  readonly passwordVariables: readonly string[];
}

/** Finds out where the passwords are, without reading them. Throws {@link BadUsage}. */
export function outlineSetupFile(bytes: Uint8Array, name: string): SetupOutline {
  const [passwordFiles, passwordVariables]: [string[], string[]] = [[], []];
  const noteIn = (list: string[]) => (field: Field) => {
    list.push(field.text());
    return unknownPassword;
  };
  const sources = { fromFile: noteIn(passwordFiles), fromVariable: noteIn(passwordVariables) };
  return { setup: parseWith(sources, bytes, { name }), passwordFiles, passwordVariables };
}

function parseWith(
  passwords: PasswordSources,
  bytes: Uint8Array,
  origin: Pick<Origin, "name" | "warn">,
): Setup {
  const file = new YamlFile(bytes, origin.name);
  const { document, lostValues, joinedValues } = file;
  if (lostValues[0] !== undefined) throw new BadUsage(lostValues[0]);
  if (document === undefined)
    throw new BadUsage(`${origin.name} is empty; expected sections such as "users" and "roles"`);
  for (const warning of joinedValues) origin.warn?.(warning);
  visit(document, {
    // The section `issuers` has its own warnings, which name the rules that are affected.
    Pair: (_position, { key }) => (String(key) === "issuers" ? visit.SKIP : undefined),
    Scalar(_position, node) {
      if (/\$\{\w+\}|\{\{[^{}]*\}\}/.test(String(node.value)))
        origin.warn?.(`${origin.name}:${file.lineOf(node)}: ${templateProblem}`);
    },
  });
  try {
    return readSetup(new Field(yamlSource(file, document, origin.name), document.contents), passwords);
  } catch (error) {
    throw error instanceof BadSetup ? new BadUsage(error.message) : error;
  }
}

function yamlSource(file: YamlFile, document: Document, name: string): Source {
  const text = (given: unknown): string | undefined => {
    const node = resolved(given, document);
    if (isTemplate(node)) file.refuse(file.lineOf(node), templateProblem);
    if (!isScalar(node)) return undefined;
    // YAML adds a trailing newline to a block scalar.
    const value = node.type?.startsWith("BLOCK")
      ? String(node.value).replace(/\n+$/, "")
      : String(node.value);
    if (node.type === "PLAIN" && hasTypographicQuotes(value))
      file.refuse(file.lineOf(node), 'typographic quotes are not YAML quotes; replace them with "');
    return value;
  };
  return {
    entries(given) {
      const node = resolved(given, document);
      if (!isMap(node)) return undefined;
      const all = [...pairsOf(node, document)].map((pair) => ({
        name: text(pair.key) ?? "",
        key: pair.key,
        value: pair.value,
        isOwn: node.items.includes(pair),
      }));
      // A field that is inherited through `<<` may be overridden, which is not a duplicate.
      return all.filter(
        (one, index) => one.isOwn || all.findLastIndex((other) => other.name === one.name) === index,
      );
    },
    items(given) {
      const node = resolved(given, document);
      return isSeq(node) ? node.items : undefined;
    },
    text,
    isNull: (node) => isNothing(resolved(node, document)),
    placeOf: (node) => `${name}:${file.lineOf(node)}`,
  };
}

function passwordSources({ directory, environment, beforeRead, warn }: Origin): PasswordSources {
  const checked = (field: Field, password: string): string => {
    const mistake = Buffer.byteLength(password) > passwordBytesMax ? pasteMistakeOf(password) : undefined;
    if (mistake !== undefined) field.refuse(`the password ${mistake}`);
    const warning = pasteWarningOf(password, "password");
    if (warning !== undefined) warn?.(field.placed(warning));
    return password;
  };
  return {
    fromFile(field) {
      const path = resolve(directory, field.text());
      beforeRead?.(path);
      if (admitted("password-file", field.text(), (name) => existsSync(resolve(directory, name))) === hidden)
        field.refuse(`no such file in ${resolve(directory)}; expected a file name, not the password itself`);
      const bytes = readOrRefuse(path, passwordFileBytesMax, (problem) => field.refuse(problem));
      try {
        return checked(field, onlySecretOf(bytes, "password"));
      } catch (error) {
        if (error instanceof BadText) field.refuse(`${path} ${error.message}`);
        throw error;
      }
    },
    fromVariable(field) {
      const name = field.text();
      // The value is not shown, because a template may have replaced the variable with the password.
      if (!/^[A-Za-z_]\w*$/.test(name))
        field.refuse('expected the name of an environment variable, without "$"');
      const value = Object.hasOwn(environment, name) ? environment[name] : undefined;
      if (value === undefined)
        return field.refuse(
          "the environment variable is not set; export it, and specify its name, not the password itself",
        );
      const password = value.replace(/[\r\n]+$/, "");
      return /[\r\n]/.test(password)
        ? field.refuse(`${name} has several lines; it must contain only the password`)
        : checked(field, password);
    },
  };
}

function readOrRefuse(path: string, bytesMax: number, refuse: (problem: string) => never): Uint8Array {
  try {
    return readSmallFile(path, bytesMax);
  } catch (error) {
    if (error instanceof BadText) return refuse(`${path} ${error.message}`);
    const { code } = error as NodeJS.ErrnoException;
    return refuse(
      code === "ENOENT"
        ? `${path} not found; create it, or correct the path`
        : `cannot read ${path} (${code})`,
    );
  }
}
