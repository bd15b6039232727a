/** Formats the effective settings, which the log and `--check` show. */
import { formatDurationMs } from "../base/text/duration";
import { type FlagName, flagNames, flagOf } from "./flags";
import type { ParsedFlags } from "./parsed-flags";
import { shown as shownText } from "./secret-settings";
import type { Endpoint, ServerOptions } from "./server-options";

type ComputedOptions = Omit<ServerOptions, "effectiveFlags" | "settingOrigins">;

/** The effective value of every implemented flag, formatted as on the command line. */
export function effectiveFlagsOf(
  { settings, values }: ParsedFlags,
  options: ComputedOptions,
): Record<string, string> {
  const lists = computedListsOf(options);
  const effective: Record<string, string> = {};
  for (const name of flagNames) {
    const { fallback, status, type } = flagOf(name);
    if (status.kind !== "implemented") continue;
    const value: unknown = values[name];
    let text = lists[name]?.join(",") ?? settings.byFlag.get(name)?.text ?? fallback;
    if (typeof value === "boolean") text = String(value);
    if (typeof value === "number") {
      text = type.placeholder.startsWith("duration") ? formatDurationMs(value) : String(value);
    }
    if (text !== undefined && text !== "") effective[name] = shownText(type.secrecy, text);
  }
  return effective;
}

/** Computed flag values, such as URL lists, that are shown instead of the text that the user gave. */
function computedListsOf(options: ComputedOptions): Partial<Record<FlagName, readonly string[]>> {
  const urls = (endpoints: readonly Endpoint[]): string[] => endpoints.map(({ url }) => url);
  return {
    "data-dir": [options.dataDirectory],
    "listen-client-urls": urls(options.listenClientEndpoints),
    "listen-client-http-urls": urls(options.listenClientHttpEndpoints),
    "listen-metrics-urls": urls(options.listenMetricsEndpoints),
    "listen-peer-urls": urls(options.listenPeerEndpoints),
    "advertise-client-urls": options.advertiseClientUrls,
    "initial-advertise-peer-urls": options.initialAdvertisePeerUrls,
    "initial-cluster": options.initialCluster.flatMap(({ name, peerUrls }) =>
      peerUrls.map((url) => `${name}=${url}`),
    ),
    join: urls(options.joinEndpoints),
    "log-outputs": options.logOutputs,
  };
}
