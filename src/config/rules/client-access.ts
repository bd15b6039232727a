/** Decides how clients are identified, and what limits their connections and requests. */
import type { FlagValues } from "../flags";
import type { ParsedFlags } from "../parsed-flags";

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

/** Undefined selects a restrictive default. In etcd, an empty list means "*", but it is usually an unset variable. */
export function httpAllowListOf(names: readonly string[]): readonly string[] | undefined {
  return names.length === 0 ? undefined : names;
}

/** Undefined if the flag is not set, because the default limit applies only to clients on other machines. */
export function restRequestsPerSecondOf({ settings, values }: ParsedFlags): number | undefined {
  return settings.byFlag.has("rest-requests-per-second") ? values["rest-requests-per-second"] : undefined;
}

/** As in etcd, a timeout of 0 turns the server's pings off. */
export function keepaliveIntervalMsOf(values: FlagValues): number {
  return values["grpc-keepalive-timeout"] > 0 ? values["grpc-keepalive-interval"] : 0;
}
