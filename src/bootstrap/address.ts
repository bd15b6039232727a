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

/** What the member list and the flags say about this member's address. */
interface Addresses {
  /** The peer URLs in the member list. */
  readonly known: readonly string[];
  /** The peer URLs from the flags, if they differ from the known ones. */
  readonly changed: readonly string[] | undefined;
  /** The peer URLs of all other members. */
  readonly ofOthers: readonly string[];
  readonly isOnlyMember: boolean;
  /** Whether another member still has one of the changed URLs. */
  readonly isTaken: boolean;
  /** Whether this member has released its old URLs in an exchange of addresses. */
  readonly isInterim: boolean;
}

/** Whether a URL reaches this member. Undefined if it may, but no other member can tell yet. */
type Reachability = Awaited<ReturnType<AddressIo["leadsHere"]>> | undefined;

const notReachable = "this member is not reachable at its registered peer URLs";

const updateCommand = (member: Self, urls: readonly string[]): string =>
  `keelson ctl member update ${hexId(member.id)} --peer-urls=${urls.join()}`;

/** Checks once. Resolves with false if the check must be repeated. */
async function isSettled(
  member: Self,
  given: readonly string[] | undefined,
  io: AddressIo,
): Promise<boolean> {
  const addresses = addressesOf(member, given);
  // A joining member is not in its own member list until it has applied the entry that added it.
  if (addresses === undefined) return false;
  const { known, changed, isOnlyMember, isTaken, isInterim } = addresses;
  if (isInterim && isTaken) return false;

  const answers = await checkKnownUrls(addresses, io);
  if (answers.includes(true)) {
    const message =
      "the peer URLs in the flags differ from those registered in the cluster; keeping the registered URLs";
    if (changed !== undefined)
      io.report("info", message, { known, given, toChange: updateCommand(member, changed) });
    return true;
  }
  if (answers.includes(undefined)) return false;
  if (changed === undefined && isOnlyMember) return true;

  const chosen = await findWorkingUrls(addresses, io);
  return chosen === undefined
    ? reportUnreachable(member, addresses, answers, io)
    : register(member, addresses, chosen, io);
}

function addressesOf(member: Self, given: readonly string[] | undefined): Addresses | undefined {
  const members = member.state.cluster.members();
  const known = members.find(({ ID }) => ID === member.id)?.peerURLs;
  if (known === undefined) return undefined;
  const ofOthers = members.flatMap(({ ID, peerURLs }) => (ID === member.id ? [] : peerURLs));
  const differs = given !== undefined && new Set(given).symmetricDifference(new Set(known)).size > 0;
  return {
    known,
    changed: differs ? given : undefined,
    ofOthers,
    isOnlyMember: members.length === 1,
    isTaken: differs && given.some((url) => ofOthers.includes(url)),
    isInterim: differs && known.join() === interimUrls(given).join(),
  };
}

/** The other members of a managed cluster, which must confirm a URL. */
function witnessesOf({ isOnlyMember }: Addresses, io: AddressIo): ManagedAddressIo | undefined {
  return isOnlyMember ? undefined : io.managed;
}

function checkUrls(urls: readonly string[], addresses: Addresses, io: AddressIo): Promise<Reachability[]> {
  const witnesses = witnessesOf(addresses, io);
  return Promise.all(
    urls.map(async (url) => {
      const fromHere = await io.leadsHere(url);
      return fromHere === true && witnesses !== undefined ? witnesses.isReachedAt(url) : fromHere;
    }),
  );
}

async function checkKnownUrls(addresses: Addresses, io: AddressIo): Promise<Reachability[]> {
  // Interim URLs work, but must not stay.
  if (addresses.isInterim) return [];
  // After an exchange, peers find this member by discovery, so their connections do not prove that its known URL works.
  if (io.isDialed() && !addresses.isTaken) return [true];
  return checkUrls(addresses.known, addresses, io);
}

/** The peer URLs that this member could register, best first. */
async function candidatesOf(addresses: Addresses, io: AddressIo): Promise<(readonly string[])[]> {
  const { known, changed, ofOthers, isTaken } = addresses;
  const fromFlags = changed === undefined ? [] : [changed];
  if (isTaken) return fromFlags.map(interimUrls);
  const isRegistered = (url: string) => known.includes(url) || ofOthers.includes(url);
  const alternatives = (await witnessesOf(addresses, io)?.alternatives()) ?? [];
  return [...fromFlags, ...alternatives.filter((urls) => !urls.some(isRegistered))];
}

async function findWorkingUrls(addresses: Addresses, io: AddressIo): Promise<readonly string[] | undefined> {
  const isOnOneMachine = addresses.ofOthers.every(isLoopbackUrl);
  for (const urls of await candidatesOf(addresses, io)) {
    if (!isOnOneMachine && urls.some(isLoopbackUrl)) continue;
    if ((await checkUrls(urls, addresses, io)).every((answer) => answer === true)) return urls;
  }
  return undefined;
}

/** Returns false if the check must be repeated. */
function reportUnreachable(
  member: Self,
  addresses: Addresses,
  answers: readonly Reachability[],
  io: AddressIo,
): boolean {
  const { known } = addresses;
  const rejection = answers.find((answer) => typeof answer === "object");
  if (rejection !== undefined) {
    io.report("warn", "a peer certificate is rejected at this member's peer URL", {
      known,
      error: rejection.tlsProblem,
      fix: "Check --peer-cert-file, --peer-trusted-ca-file and the allowed names.",
    });
    return true;
  }
  io.report("warn", notReachable, { known, toChange: updateCommand(member, io.ownUrls()) });
  const witnesses = witnessesOf(addresses, io);
  witnesses?.unreachableAt(known[0]);
  // The others may be down, or their DNS may not have the new address yet.
  return witnesses === undefined;
}

/** Resolves with false if the check must be repeated. */
async function register(
  member: Self,
  { known, changed, isOnlyMember, isTaken }: Addresses,
  chosen: readonly string[],
  io: AddressIo,
): Promise<boolean> {
  const wanted = isTaken ? changed! : chosen;
  const toChange = updateCommand(member, wanted);
  // No peer connects to the only member, so it cannot know whether the recorded URLs still work from other machines.
  // A managed member must be able to reach itself at its peer URL.
  if (isOnlyMember && io.managed === undefined) {
    io.report("warn", notReachable, { known, toChange });
    return true;
  }
  try {
    await member.updateMember(member.id, chosen);
    io.report("info", "updated this member's peer URLs in the cluster", { known, given: wanted });
    return !isTaken;
  } catch (error) {
    if (member.stopping || member.view.isRemoved) return true;
    const fix = "This requires a quorum. If all members have moved, list their new addresses in --peers.";
    io.report("warn", notReachable, { known, reason: messageOf(error), toChange, fix });
    return !(error instanceof StoreError && error.code === GrpcCode.unavailable);
  }
}
