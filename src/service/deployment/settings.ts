/** Tells the settings that belong to one member from those that should be the same on all. */
import { type Static, Type } from "@sinclair/typebox";

/** The settings with which a member runs. */
export const SettingsShape = Type.Array(
  Type.Object({
    /** The flag's name, such as "election-timeout". */
    name: Type.String(),
    value: Type.String(),
    /**
     * Where the value comes from: a flag, an environment variable, or a line of the configuration
     * file. Undefined for a default.
     */
    from: Type.Optional(Type.Union([Type.String(), Type.Undefined()])),
  }),
);
export type Setting = Readonly<Static<typeof SettingsShape>[number]>;

/**
 * Matches the settings that may differ between members: identity, addresses, directories, logs, priority, the previous
 * master key, and the flags of the first start.
 */
const personal =
  /^(?:(?:name|data-dir|wal-dir|cacert|cert|key|insecure-skip-tls-verify|audit-log|enable-log-rotation|config-file|leader-priority|peers|cluster-size|distributed-tracing-instance-id)$|encryption-old-|listen-|advertise-|initial-|join|log-|discovery|force-new|restore-)/;

/** A new member gets this setting, but each machine may have its own trace collector. */
const mayDiffer = "distributed-tracing-address";

/** Whether a setting is a file of credentials. Its path may differ between members, but all should have one or none. */
export function isCredentialFile(name: string): boolean {
  return (name.endsWith("-file") || name === "certs-dir") && !personal.test(name);
}

/** The settings that a new member should get too: those that the operator has set, except the personal ones. */
export function inheritedSettings(
  settings: readonly Setting[],
  isWanted = (name: string): boolean => !personal.test(name),
): Setting[] {
  const directory = settings.find(({ name }) => name === "certs-dir");
  const isDerived = (setting: Setting): boolean => setting !== directory && setting.from === directory?.from;
  return settings.filter((one) => one.from !== undefined && isWanted(one.name) && !isDerived(one));
}

/** Splits a path at the last mention of a member, as in certs/m1/peer.crt or pki/m1-peer.crt. */
export function splitAtName(path: string, name: string): string[] {
  const mention = new RegExp(`^(.*)(?<![a-z0-9])${RegExp.escape(name)}(?![a-z0-9])(.*)$`, "is");
  return (name === "" ? undefined : mention.exec(path)?.slice(1)) ?? [path];
}

/** The settings that should be the same on all members, by name, without the paths in their values. */
export function comparableSettings(settings: readonly Setting[]): Record<string, string> {
  return Object.fromEntries(
    settings
      .filter(({ name }) => !personal.test(name) && name !== mayDiffer)
      .map(({ name, value }) => [
        name,
        isCredentialFile(name) || name === "encryption-kms-endpoint"
          ? "set"
          : value.replaceAll(/\b(pub-key|priv-key)=[^,]*/g, "$1=FILE"),
      ]),
  );
}
