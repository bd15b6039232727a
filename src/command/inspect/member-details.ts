/** `keelson status --member NAME`: the figures, settings and recent log lines of one member. */
import { formatTime } from "../../base/text/time";
import type { MemberDetailsJson } from "../../rest/operations/member";
import { hanging, type Screen, table } from "../framework/screen";
import { nameOf, roleText, stateText } from "./members";
import { bytes, count, counted, milliseconds, safe, span } from "./screen";

function factsOf({ member, details }: MemberDetailsJson): [label: string, text: string][] {
  const { id, peerUrls, clientUrls, figures } = member;
  const addresses: [string, string][] = [
    ["ID", id],
    ["Peer URLs", peerUrls.join(", ")],
    ["Client URLs", clientUrls.join(", ") || "-"],
  ];
  if (figures === null || details === null) return addresses;
  const trips = details.roundTrips.map(({ name, ms }) => `${name} ${milliseconds(ms)}`);
  return [
    ...addresses,
    ["Version", figures.version],
    ["Uptime", span(1_000 * figures.uptimeSeconds)],
    [
      "Raft",
      `term ${details.term}, commit index ${details.commitIndex}, applied index ${details.appliedIndex}`,
    ],
    ["Raft log", `entries ${details.firstIndex} to ${details.lastIndex}, ${bytes(details.logBytes)}`],
    ["Round trips", trips.join(", ") || "-"],
    [
      "Latency",
      `requests ${milliseconds(figures.requestP99Ms)}, fsync ${milliseconds(figures.fsyncP99Ms)} (p99)`,
    ],
    ["Longest stall", milliseconds(details.longestStallMs)],
    [
      "Database",
      `${counted(figures.keys, "key")}, ${bytes(details.databaseBytesInUse)} in use of ${bytes(figures.databaseBytes)}`,
    ],
    ["Free space", bytes(figures.diskFreeBytes)],
    ["Memory", bytes(details.memoryBytes)],
    ["Watchers", count(details.watchers)],
  ];
}

export function memberLines(found: MemberDetailsJson, screen: Screen): string[] {
  const { member, settings, log } = found;
  const section = (title: string, lines: readonly string[]) => ["", screen.paint("bold", title), ...lines];
  const settingLines = table(
    [
      { head: "SETTING", cell: ({ name }) => safe(name) },
      { head: "VALUE", cell: ({ value }) => safe(value) },
      { head: "SOURCE", optional: true, cell: ({ source = "" }) => safe(source) },
    ],
    settings?.filter(({ source }) => source !== undefined) ?? [],
    screen,
  );
  const logLines = (log ?? []).toReversed().flatMap(({ time, level, message, fields, count: times }) => {
    const text = [message, fields, times > 1 && `(${count(times)} times)`].filter(Boolean).join(" ");
    return hanging(`${formatTime(Date.parse(time))}  ${safe(level).padEnd(5)}  `, safe(text), screen, true);
  });
  return [
    `${screen.paint("bold", `${nameOf(member)}:`)} ${roleText(member, null)}, ${stateText(member)}`,
    ...factsOf(found).flatMap(([label, text]) =>
      hanging(screen.paint("dim", label.padEnd(15)), safe(text), screen),
    ),
    ...(settings === undefined ? [] : section("Settings (without defaults)", settingLines)),
    ...(log === undefined ? [] : section("Recent log lines", logLines)),
  ];
}
