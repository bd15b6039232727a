/**
 * Updates this member's peer URLs in the cluster's member list when its address has changed. The new URLs come from
 * flags, which may themselves be wrong. So the list is updated only if the new URLs reach this member and the listed
 * ones do not.
 */
import { GrpcCode, messageOf, StoreError } from "../base/errors";
import { hexId } from "../base/ids";
import { isLoopbackUrl } from "../base/net/loopback";
import type { Member } from "../member/member";

interface AddressIo {
  readonly isManaged?: boolean;
  /** Whether another member has connected to this one, using the peer URLs in the member list. */
  isDialed(): boolean;
  /** Whether a URL reaches this process, or the certificate problem that prevents finding out. */
  leadsHere(url: string): Promise<boolean | { readonly tlsProblem: string }>;
  /** URLs that use an address of this machine. They are suggested in log messages. */
  ownUrls(): readonly string[];
  report(level: "info" | "warn", message: string, fields: Readonly<Record<string, unknown>>): void;
}

/** The delay between the start and the check of the peer URLs. It gives the other members time to connect. */
const settleMs = 3_000;
/** An address can only be changed while there is a leader. A failed attempt is repeated after this time. */
const retryMs = 5_000;

/**
 * The same addresses, with a leading zero in the port. No two members may register one URL, so members that have exchanged
 * addresses use these to release their old ones.
 */
const interimUrls = (urls: readonly string[]) => urls.map((url) => url.replace(/:(?=\d+$)/, ":0"));

type Self = Pick<Member, "id" | "state" | "stopping" | "view" | "pause" | "updateMember">;

/**
 * Checks the peer URLs after a start, and corrects them if necessary. `given` are the peer URLs that the user
 * has set, if any.
 */
export async function keepAddress(
  member: Self,
  given: readonly string[] | undefined,
  io: AddressIo,
): Promise<void> {
  let isWarned = false;
  const report: AddressIo["report"] = (level, ...line) => {
    if (level !== "warn" || !isWarned) io.report(level, ...line);
    isWarned ||= level === "warn";
  };
  await member.pause(settleMs);
  while (!member.stopping && !member.view.isRemoved && !(await isSettled(member, given, { ...io, report }))) {
    await member.pause(retryMs);
  }
}

async function isSettled(
  member: Self,
  given: readonly string[] | undefined,
  io: AddressIo,
): Promise<boolean> {
  const members = member.state.cluster.members();
  const known = members.find(({ ID }) => ID === member.id)?.peerURLs;
  // A joining member is not in its own member list until it has applied the entry that added it.
  if (known === undefined) return false;
  const others = members.filter(({ ID }) => ID !== member.id);
  const differs = given !== undefined && new Set(given).symmetricDifference(new Set(known)).size > 0;
  const update = (urls: readonly string[]): string =>
    `keelson ctl member update ${hexId(member.id)} --peer-urls=${urls.join()}`;

  const check = (urls: readonly string[]) => Promise.all(urls.map((url) => io.leadsHere(url)));
  const isTaken = differs && others.some(({ peerURLs }) => peerURLs.some((url) => given.includes(url)));
  const isInterim = differs && known.join() === interimUrls(given).join();
  if (isInterim && isTaken) return false;
  // Managed peers find a moved member by discovery, so their connections do not prove that its stored URL works.
  const answers = isInterim ? [] : io.isDialed() && !isTaken ? [true] : await check(known);
  if (answers.includes(true)) {
    if (differs) {
      const toChange = update(given);
      const message =
        "the peer URLs in the flags differ from those registered in the cluster; keeping the registered URLs";
      io.report("info", message, { known, given, toChange });
    }
    return true;
  }
  if (!differs && others.length === 0) return true;
  const everywhereLocal = others.every(({ peerURLs }) => peerURLs.every(isLoopbackUrl));
  const fits =
    differs &&
    (everywhereLocal || !given.some(isLoopbackUrl)) &&
    (await check(isTaken ? interimUrls(given) : given)).every((answer) => answer === true);
  const rejection = answers.find((answer) => typeof answer === "object");
  if (!fits && rejection !== undefined) {
    io.report("warn", "a peer certificate is rejected at this member's peer URL", {
      known,
      error: rejection.tlsProblem,
      fix: "Check --peer-cert-file, --peer-trusted-ca-file and the allowed names.",
    });
    return true;
  }
  const message = "this member is not reachable at its registered peer URLs";
  // No peer connects to the only member, so it cannot know whether the recorded URLs still work from other machines.
  // A managed member must be able to reach itself at its peer URL.
  if (!fits || (others.length === 0 && io.isManaged !== true)) {
    io.report("warn", message, { known, toChange: update(fits ? given : io.ownUrls()) });
    return true;
  }
  try {
    await member.updateMember(member.id, isTaken ? interimUrls(given) : given);
    io.report("info", "updated this member's peer URLs in the cluster", { known, given });
    return !isTaken;
  } catch (error) {
    if (member.stopping || member.view.isRemoved) return true;
    const reason = messageOf(error);
    const fix = "This requires a quorum. If all members have moved, list their new addresses in --peers.";
    io.report("warn", message, { known, reason, toChange: update(given), fix });
    return !(error instanceof StoreError && error.code === GrpcCode.unavailable);
  }
}
