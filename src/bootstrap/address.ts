/**
 * Updates this member's peer URLs in the cluster's member list when its address has changed. The new URLs come from
 * flags, which may themselves be wrong. So the list is updated only if the new URLs reach this member and the listed
 * ones do not. In managed mode they may also be guessed from the host name, so the other members must confirm them.
 */
import { GrpcCode, messageOf, StoreError } from "../base/errors";
import { hexId } from "../base/ids";
import { isLoopbackUrl } from "../base/net/loopback";
import type { Member } from "../member/member";

/** What managed mode adds to the check. */
export interface ManagedAddressIo {
  /** Whether the other members reach this process at a URL. Undefined if none of them can tell. */
  isReachedAt(url: string): Promise<boolean | undefined>;
  /** The peer URLs to try if the given ones do not work, best first. */
  alternatives(): Promise<readonly (readonly string[])[]>;
  /** Called with the registered URL while neither it nor any other works, and with undefined afterwards. */
  unreachableAt(url: string | undefined): void;
}

interface AddressIo {
  readonly managed?: ManagedAddressIo | undefined;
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
  io.managed?.unreachableAt(undefined);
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

  const witnesses = others.length > 0 ? io.managed : undefined;
  const reaches = async (url: string) => {
    const fromHere = await io.leadsHere(url);
    return fromHere === true && witnesses !== undefined ? witnesses.isReachedAt(url) : fromHere;
  };
  const check = (urls: readonly string[]) => Promise.all(urls.map(reaches));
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
  // The registered URL may work, but no other member can tell yet.
  if (answers.includes(undefined)) return false;
  if (!differs && others.length === 0) return true;
  const everywhereLocal = others.every(({ peerURLs }) => peerURLs.every(isLoopbackUrl));
  const works = async (urls: readonly string[]) =>
    (everywhereLocal || !urls.some(isLoopbackUrl)) && (await check(urls)).every((answer) => answer === true);
  const isRegistered = (url: string) => members.some(({ peerURLs }) => peerURLs.includes(url));
  const alternatives = isTaken ? [] : ((await witnesses?.alternatives()) ?? []);
  const chosen = await firstThat(works, [
    ...(differs ? [isTaken ? interimUrls(given) : given] : []),
    ...alternatives.filter((urls) => !urls.some(isRegistered)),
  ]);
  const rejection = answers.find((answer) => typeof answer === "object");
  if (chosen === undefined && rejection !== undefined) {
    io.report("warn", "a peer certificate is rejected at this member's peer URL", {
      known,
      error: rejection.tlsProblem,
      fix: "Check --peer-cert-file, --peer-trusted-ca-file and the allowed names.",
    });
    return true;
  }
  const message = "this member is not reachable at its registered peer URLs";
  if (chosen === undefined) {
    io.report("warn", message, { known, toChange: update(io.ownUrls()) });
    witnesses?.unreachableAt(known[0]);
    // The others may be down, or their DNS may not have the new address yet.
    return witnesses === undefined;
  }
  const wanted = isTaken ? given : chosen;
  // No peer connects to the only member, so it cannot know whether the recorded URLs still work from other machines.
  // A managed member must be able to reach itself at its peer URL.
  if (others.length === 0 && io.managed === undefined) {
    io.report("warn", message, { known, toChange: update(wanted) });
    return true;
  }
  try {
    await member.updateMember(member.id, chosen);
    io.report("info", "updated this member's peer URLs in the cluster", { known, given: wanted });
    return !isTaken;
  } catch (error) {
    if (member.stopping || member.view.isRemoved) return true;
    const reason = messageOf(error);
    const fix = "This requires a quorum. If all members have moved, list their new addresses in --peers.";
    io.report("warn", message, { known, reason, toChange: update(wanted), fix });
    return !(error instanceof StoreError && error.code === GrpcCode.unavailable);
  }
}

async function firstThat<Item>(test: (item: Item) => Promise<boolean>, items: readonly Item[]) {
  for (const item of items) if (await test(item)) return item;
  return undefined;
}
