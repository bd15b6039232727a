/** Decides how clients are identified, and what limits their connections and requests. */
import type { FlagValues } from "../flags";
import type { ParsedFlags } from "../parsed-flags";
import type { TlsSettings } from "../server-options";

/** A trusted CA alone makes certificates mandatory, but does not turn their common names into user names. */
export function certificatesNameUsers(values: FlagValues): boolean {
  return values["client-cert-auth"] || values.secure;
}

/** `--http-client-cert-auth=false` applies to a whole listener, and must not remove the requirement from gRPC clients. */
export function refusePasswordsWithoutHttpListener({ values, refuse }: ParsedFlags): void {
  if (!values["http-client-cert-auth"] && values["listen-client-http-urls"].length === 0)
    refuse(
      "http-client-cert-auth",
      "requires a separate listener, such as --listen-client-http-urls https://0.0.0.0:2382",
    );
}

/** Without TLS, the allowed common names would restrict nobody. */
export function refuseAllowedNamesWithoutTls(
  clientTls: TlsSettings | undefined,
  { settings, refuse }: ParsedFlags,
): void {
  const allowedNames = settings.byFlag.get("client-cert-allowed-cn");
  if (!allowedNames?.text || clientTls !== undefined) return;
  // etcd has this setting only in a block of its file, and ignores it without TLS.
  const isEtcdSetting = allowedNames.shownAs.startsWith("client-transport-security");
  if (!isEtcdSetting)
    refuse(
      "client-cert-allowed-cn",
      "requires client TLS; set --cert-file, --trusted-ca-file and an https URL",
    );
}

/** Undefined if the flag is not set, which selects a restrictive default. As in etcd, an empty list means the same as "*". */
export function httpAllowListOf(
  name: "cors" | "host-whitelist",
  { settings, values }: ParsedFlags,
): readonly string[] | undefined {
  if (!settings.byFlag.has(name)) return undefined;
  return values[name].length === 0 ? ["*"] : values[name];
}

/** Undefined if the flag is not set, because the default limit applies only to clients on other machines. */
export function restRequestsPerSecondOf({ settings, values }: ParsedFlags): number | undefined {
  return settings.byFlag.has("rest-requests-per-second") ? values["rest-requests-per-second"] : undefined;
}

/** As in etcd, a timeout of 0 turns the server's pings off. */
export function keepaliveIntervalMsOf(values: FlagValues): number {
  return values["grpc-keepalive-timeout"] > 0 ? values["grpc-keepalive-interval"] : 0;
}
