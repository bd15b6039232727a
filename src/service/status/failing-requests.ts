/**
 * Decides whether most requests fail. Anyone who reaches a client port can send bad logins at any rate, so rejections
 * count only if they hit a user or a client that used to work, or if the cluster serves nobody.
 */
import { countOf } from "../../base/text/format";
import { factsOf } from "./activity/error-causes";
import { type Failure, type RecentOutcomes, requestsMin } from "./activity/outcomes";
import type { Visibility } from "./activity/visibility";
import { type JudgedMember, named, type Obstacle } from "./verdict-types";

/** How long the cluster must have served nobody before the rejections of unknown clients count. */
const idleSecondsMin = { access: 15, login: 300 } as const;
/**
 * A browser aborts up to six handshakes per page load. More than this many failures are attributed to another program
 * at the same address.
 */
const browserHandshakesMax = 36;

const total = (failures: readonly Failure[]): number => failures.reduce((sum, { count }) => sum + count, 0);

function isRejection({ cause }: Failure): boolean {
  const { blame } = factsOf(cause);
  return blame === "access" || blame === "login";
}

function counts(
  { cause, user = "", count, isLockedOut, isFromBrowser, isBrief }: Failure,
  idleSeconds: number,
): boolean {
  const { blame } = factsOf(cause);
  if (blame !== "access" && blame !== "login") return blame === "server";
  if (isBrief === true) return false;
  if (isFromBrowser === true && count <= browserHandshakesMax) return false;
  return isLockedOut || user !== "" || idleSeconds >= idleSecondsMin[blame];
}

/** Names the most frequent cause, and its most frequent client if the reader may see that. */
function mainCause(failures: readonly Failure[], sight: Visibility) {
  const [rows] = [...Map.groupBy(failures, ({ cause }) => cause).values()].sort(
    (a, b) => total(b) - total(a),
  );
  const first = rows![0]!;
  const { client, user, agent } = first;
  const address = client === "@" ? "a Unix socket" : client;
  const who = `${user ? `${user} at ` : ""}${address}${agent ? ` (${agent})` : ""}`;
  const from =
    client !== undefined && sight.sees(first) ? `, ${rows!.length > 1 ? "mostly " : ""}from ${who}` : "";
  return { first, text: `${factsOf(first.cause).text}${from}` };
}

function obstacleOn(
  member: JudgedMember,
  recent: RecentOutcomes,
  idleSeconds: number,
  sight: Visibility,
): Obstacle | undefined {
  const counted = recent.failures.filter((failure) => counts(failure, idleSeconds));
  // At the connection limit no new client can work, however many requests the connected ones send.
  const refused = counted.filter(({ cause }) => cause === "connection-limit");
  const failures = refused.length > 0 ? refused : counted;
  const failed = total(failures);
  if (refused.length === 0 && (failed < requestsMin || failed <= recent.served)) return undefined;
  const { first, text } = mainCause(failures, sight);
  const what =
    refused.length > 0
      ? `New connections (${countOf(failed)})`
      : `${countOf(failed)} of ${countOf(failed + recent.served)} requests`;
  return {
    cause: isRejection(first) ? "clients-rejected" : "requests-failing",
    word: isRejection(first) ? "Clients rejected" : "Requests failing",
    sentence: `${what} to ${named([member])} failed in the last ${recent.seconds} s: ${text}.`,
    reasons: [factsOf(first.cause).fix!],
  };
}

/**
 * Returns the obstacle if most requests to a member fail. Otherwise `note` mentions rejections that do not affect the
 * verdict.
 */
export function failingRequests(
  members: readonly JudgedMember[],
  sight: Visibility,
): { readonly obstacle?: Obstacle; readonly note?: string } {
  // A member that has not reported its outcomes may well be serving.
  const idleSeconds = Math.min(
    ...members.map(({ recent }) => (recent ? (recent.idleSeconds ?? Infinity) : 0)),
  );
  const [obstacle, ...others] = members.flatMap(
    (member) => (member.recent && obstacleOn(member, member.recent, idleSeconds, sight)) ?? [],
  );
  if (obstacle !== undefined)
    return {
      obstacle: { ...obstacle, reasons: [...obstacle.reasons, ...others.map(({ sentence }) => sentence)] },
    };
  const rejections = members.flatMap(({ recent }) => recent?.failures.filter(isRejection) ?? []);
  if (total(rejections) < requestsMin) return {};
  return {
    note: `${countOf(total(rejections))} recent requests were rejected: ${mainCause(rejections, sight).text}.`,
  };
}
