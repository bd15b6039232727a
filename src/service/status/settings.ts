/** Tells the settings that belong to one member from those that should be the same on all. */
import type { Setting } from "./member-status";

/** A member's identity, addresses, directories and logs, and the flags of its first start. */
const personal =
  /^(?:(?:name|data-dir|wal-dir|cacert|cert|key|insecure-skip-tls-verify|audit-log|enable-log-rotation|config-file)$|listen-|advertise-|initial-|join|log-|discovery|force-new)/;

/** Whether a setting is a file of credentials. Its path may differ between members, but all should have one or none. */
export function isCredentialFile(name: string): boolean {
  return name.endsWith("-file") && !personal.test(name);
}

/** The settings that a new member should get too: those that the operator has set, except the personal ones. */
export function inheritedSettings(settings: readonly Setting[]): Setting[] {
  return settings.filter(({ name, from }) => from !== undefined && !personal.test(name));
}

/** The settings that should be the same on all members, by name, without the paths in their values. */
export function comparableSettings(settings: readonly Setting[]): Record<string, string> {
  return Object.fromEntries(
    settings
      .filter(({ name }) => !personal.test(name))
      .map(({ name, value }) => [
        name,
        isCredentialFile(name) ? "set" : value.replaceAll(/\b(pub-key|priv-key)=[^,]*/g, "$1=FILE"),
      ]),
  );
}
