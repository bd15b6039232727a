/** Translates between the model's objects and the product's setups and status. */
import { generateIdentity } from "../../../src/base/crypto/age/keys";
import type { Setup } from "../../../src/service/setup/setup";
import { idOf, kindOf, type Objects, type Value } from "./model";

export const passwords = ["p0", "p1", "p2", "p3"];
const recipients = new Map(["k1", "k2", "k3", "k4"].map((key) => [key, generateIdentity().recipient]));
/** The URL is never used: a member contacts an issuer only after receiving a token from that issuer. */
const issuerSettings = { url: "http://127.0.0.1:1", audience: "keelson" };

export interface Permission {
  readonly prefix: string;
  readonly access: "read" | "write" | "readwrite";
}

export function permissionsOf(grants: Value): Permission[] {
  return [...Map.groupBy(grants, idOf)].map(([prefix, both]) => ({
    prefix,
    access: both.map(kindOf).join("") as Permission["access"],
  }));
}

export function grantsOf(permissions: readonly Permission[]): Value {
  return permissions
    .flatMap(({ prefix, access }) => access.match(/read|write/g)!.map((one) => `${one} ${prefix}`))
    .toSorted();
}

export function keysOf(stored: readonly string[]): Value {
  return [...recipients].flatMap(([key, recipient]) => (stored.includes(recipient) ? key : []));
}

/** Omits empty sections unless `prune` is set. `to` is the backup destination. */
export function setupOf(objects: Objects, to: string, prune = false): Setup {
  const all = (kind: string): [string, Value][] =>
    Object.keys(objects)
      .toSorted()
      .flatMap((name) => (kindOf(name) === kind ? [[idOf(name), objects[name]!]] : []));
  const lists = {
    roles: all("role").map(([name, grants]) => ({ name, permissions: permissionsOf(grants) })),
    users: all("user").map(([name, roles]) => {
      const [password] = objects[`password ${name}`]!;
      return { name, roles, ...(password === undefined ? { noPassword: true } : { password }) };
    }),
    issuers: all("issuer").map(([name, rules]) => ({
      name,
      ...issuerSettings,
      rules: rules.map((rule) => ({ group: rule[0], user: rule.slice(2) })),
    })),
    quotas: all("quota").map(([prefix, [keys]]) => ({ prefix, keys })),
    protectedPrefixes: all("protected").map(([prefix]) => prefix),
  };
  const { authentication, schedule, recipients: keys } = objects;
  const backup = schedule && {
    schedule: schedule[0]!,
    ...(schedule[0] !== "off" && { to: [to] }),
    ...(keys && { recipients: keys.map((key) => recipients.get(key)!) }),
  };
  return {
    ...Object.fromEntries(Object.entries(lists).filter(([, list]) => prune || list.length > 0)),
    ...(backup && { backup }),
    ...(authentication && { authentication: authentication[0] === "on" }),
  };
}

const sectionsByKind: Record<string, keyof Setup> = {
  issuer: "issuers",
  quota: "quotas",
  protected: "protectedPrefixes",
};

/**
 * Returns the setup that deletes this object when applied with `--prune`, or undefined if `ctl` manages the object.
 */
export function setupWithout(name: string): Setup | undefined {
  const section = sectionsByKind[kindOf(name)];
  return section && { [section]: [] };
}

const labels: Record<string, RegExp> = {
  "password ": /the password of user "(\w+)"/g,
  "user ": /(?<!password of )user "(\w+)"/g,
  "role ": /role "(\w+)"/g,
  // The steps never change an issuer's settings, so the settings differ only when the rules also differ.
  "issuer ": /(?<!settings of )issuer "(\w+)"/g,
  "quota ": /prefix quota "([\w/]+)"/g,
  "protected ": /protected prefix "([\w/]+)"/g,
  schedule: /the backup schedule/g,
  recipients: /the backup recipients/g,
  authentication: /: .*authentication/g,
};

/**
 * The status of a member's setup file: the objects that differ from the file, "waits", or else the condition's text.
 */
export type Status = readonly string[] | string;

/** `text` is the text of the `setup-file` condition, as shown to root. */
export function statusOf(text: string): Status {
  if (text.startsWith("The setup file is applied")) return [];
  if (text.includes("setup file is not in effect")) return "waits";
  if (!text.startsWith("The cluster differs from the setup file")) return text;
  return Object.entries(labels)
    .flatMap(([kind, label]) => Array.from(text.matchAll(label), ([, id = ""]) => kind + id))
    .toSorted();
}
