/** A restore or a migration creates the data directory of a member. These flags describe that member. */
import { type Command, CommanderError, InvalidArgumentError } from "commander";
import type { InitialMember } from "../../member/membership/bootstrap";
import { parseEndpoints } from "../../config/endpoint";
import { BadValue } from "../../config/flag-types";
import { initialCluster, memberName } from "../../config/flags";
import type { NewMember } from "./restore";

export interface MemberFlags {
  readonly dataDir: string;
  readonly walDir?: string;
  readonly name: string;
  readonly initialCluster?: readonly InitialMember[];
  readonly initialAdvertisePeerUrls?: readonly string[];
  readonly initialClusterToken?: string;
  readonly bumpRevision: number;
  readonly markCompacted?: boolean;
}

/** Adds the flags of {@link MemberFlags} to a command, except `--data-dir`. */
export function addMemberFlags(command: Command): void {
  command
    .option("--wal-dir <directory>", "a separate directory for the log, if the member is started with one")
    .option(
      "--name <name>",
      "this member's name",
      argument((text) => memberName.parse(text)),
      "default",
    )
    .option(
      "--initial-cluster <name=url,...>",
      "all members of the new cluster",
      argument((text) => initialCluster.parse(text)),
    )
    .option(
      "--initial-advertise-peer-urls <urls>",
      "this member's peer URLs (default: http://localhost:2380, or those in --initial-cluster)",
      argument((text) => parseEndpoints(text, "advertise-peer", false).map(({ url }) => url)),
    )
    .option("--initial-cluster-token <token>", "makes the new cluster's id; from the data unless given")
    .option(
      "--bump-revision <number>",
      "raise the revision by this much, so that none is seen twice",
      wholeNumber,
      0,
    )
    .option(
      "--mark-compacted",
      "tell watchers from before that history was compacted; needs --bump-revision",
    );
}

export function newMemberOf(flags: MemberFlags): NewMember {
  if (flags.markCompacted === true && flags.bumpRevision === 0) {
    throw new CommanderError(2, "keelson.bump", "--mark-compacted needs --bump-revision");
  }
  return {
    dataDirectory: flags.dataDir,
    walDirectory: flags.walDir || undefined,
    name: flags.name,
    initialCluster: membersOf(flags),
    clusterToken: flags.initialClusterToken,
    bumpRevision: flags.bumpRevision,
    markCompacted: flags.markCompacted ?? false,
  };
}

function wholeNumber(text: string): number {
  const value = Number(text);
  if (!/^\d+$/.test(text) || !Number.isSafeInteger(value))
    throw new InvalidArgumentError("It must be a whole number.");
  return value;
}

/** Adapts the parse function of a flag type for commander. */
function argument<Value>(read: (text: string) => Value): (text: string) => Value {
  return (text) => {
    try {
      return read(text);
    } catch (error) {
      if (error instanceof BadValue) throw new InvalidArgumentError(error.message);
      throw error;
    }
  };
}

/** The members of the new cluster. Throws unless --initial-cluster lists this member with its advertised peer URLs. */
function membersOf({
  name,
  initialCluster,
  initialAdvertisePeerUrls: own,
}: MemberFlags): readonly InitialMember[] {
  if (initialCluster === undefined) return [{ name, peerUrls: own ?? ["http://localhost:2380"] }];
  const refuse = (problem: string): never => {
    throw new CommanderError(2, "keelson.cluster", `--initial-cluster: ${problem}`);
  };
  const urls = initialCluster.flatMap(({ peerUrls }) => peerUrls);
  const twice = urls.find((url, at) => urls.indexOf(url) !== at);
  if (twice !== undefined) refuse(`${twice} is there twice; each member needs URLs of its own`);
  const listed = initialCluster.find((member) => member.name === name)?.peerUrls;
  if (listed === undefined) {
    const names = initialCluster.map((member) => member.name).join(", ");
    refuse(`this member's name, "${name}", is not in the list; give --name one of ${names}`);
  } else if (own !== undefined && new Set(own).symmetricDifference(new Set(listed)).size > 0) {
    refuse(`the URLs of "${name}" differ from --initial-advertise-peer-urls; give both the same`);
  }
  return initialCluster;
}
