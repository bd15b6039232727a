/**
 * Refuses a start that lacks a protection which the user has asked for in a setting that is ignored, such as a mistyped
 * variable. If another setting gives the same protection, the usual warning is enough.
 */
import { attempt } from "../../base/attempt";
import { asksForMore, type FlagName, flagOf, isOwnFlag } from "../flags";
import { BadUsage, type Settings } from "../settings";

interface Protection {
  /** Any of these gives the protection. */
  readonly flags: readonly [FlagName, ...FlagName[]];
  /** Flags that imply the protection. An explicit value of `flags[0]` overrides them. */
  readonly impliedBy?: readonly FlagName[];
}

const protections: readonly Protection[] = [
  { flags: ["encryption-key-file", "encryption-key-command", "encryption-kms-endpoint"] },
  { flags: ["backup-recipient", "backup-recipients-file"] },
  { flags: ["secure"] },
  { flags: ["cluster-secret-file"] },
  { flags: ["admin-token-file"] },
  { flags: ["apply-file"] },
  { flags: ["certs-dir"], impliedBy: ["secure", "cert-file"] },
  { flags: ["cert-file", "key-file", "auto-tls"], impliedBy: ["secure", "certs-dir"] },
  { flags: ["client-cert-auth", "trusted-ca-file"], impliedBy: ["certs-dir"] },
  { flags: ["client-cert-allowed-cn", "client-cert-allowed-hostname"] },
  { flags: ["client-crl-file"] },
  { flags: ["peer-cert-file", "peer-key-file", "peer-auto-tls"], impliedBy: ["secure", "certs-dir"] },
  { flags: ["peer-trusted-ca-file", "peer-client-cert-auth"], impliedBy: ["secure", "certs-dir"] },
  { flags: ["peer-cert-allowed-cn", "peer-cert-allowed-hostname"] },
  { flags: ["peer-crl-file"] },
  { flags: ["tls-min-version"] },
  { flags: ["cipher-suites"], impliedBy: ["tls-min-version"] },
];

/** An invalid value, such as "yes", was probably meant to turn the flag on. */
function turnsOn(flag: FlagName, text: string): boolean {
  return attempt(() => asksForMore(flagOf(flag), text)) ?? true;
}

/** Whether `flag` is for a protection that the settings do not give. */
function lacksProtectionOf(flag: FlagName, { byFlag }: Settings): boolean {
  const protection = protections.find(({ flags }) => flags.includes(flag));
  if (protection === undefined) return false;
  const { flags, impliedBy = [] } = protection;
  const textOf = (name: FlagName): string => byFlag.get(name)?.text ?? "";
  const sources = textOf(flags[0]) === "" ? [...flags, ...impliedBy] : flags;
  return !sources.some((name) => turnsOn(name, textOf(name)));
}

export function refuseIgnoredProtections(settings: Settings): void {
  for (const { flag, text, problem } of settings.ignored)
    if ((text === undefined || turnsOn(flag, text)) && lacksProtectionOf(flag, settings))
      throw new BadUsage(problem);
}

/**
 * etcd's sample files and systemd units list the settings that they do not use, including `allowed-cn`. Managed mode checks
 * for itself whether it needs a cluster secret.
 */
export function mayBeEmpty(name: string): boolean {
  return !isOwnFlag(name) || name === "client-cert-allowed-cn" || name === "cluster-secret-file";
}
