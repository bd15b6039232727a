/** Fetches keys, members, leases, users and roles for completion, with a short timeout. */
import { prefixRangeEnd } from "../../base/bytes";
import { type CallOptions, GrpcClient } from "../../client/grpc-client";
import { hexId } from "../../base/ids";
import { leaseText } from "../framework/go-text";
import { CommandLine } from "../framework/command-line";
import { prefixRange } from "../ctl/keys";
import { Session } from "../ctl/session";
import { ctlTree } from "../ctl/tree";
import { connectionFlags } from "../connection-flags";
import { bytesOf, textOf } from "../framework/byte-text";

export interface Candidate {
  readonly word: string;
  readonly description?: string;
  /** The candidate is only a prefix, so the shell must not append a space. */
  readonly goesOn?: boolean;
}

const timeoutMs = 3000;
const keysMax = 200;

/**
 * Lists the distinct completions of the key prefix `typed`. The regex `end` is applied to the part of each key after
 * `typed`, and its match is appended to `typed`. Example: `typed` is "a/" and `end` matches through the next slash.
 * Then the key "a/b/c" gives "a/b/". Returns undefined if there are more than `keysMax` completions.
 */
async function keysUpTo(
  end: RegExp,
  typed: string,
  client: GrpcClient,
  options: CallOptions,
): Promise<Candidate[] | undefined> {
  const found = new Map<string, Candidate>();
  const range = { ...prefixRange(typed) };
  for (;;) {
    const { kvs, more } = await client.call(
      "range",
      { ...range, keysOnly: true, serializable: true, limit: BigInt(keysMax) },
      options,
    );
    for (const kv of kvs) {
      const key = textOf(kv.key);
      const cut = end.exec(key.slice(typed.length))?.[0];
      const word = cut === undefined ? key : typed + cut;
      found.set(word, { word, goesOn: cut !== undefined });
      range.key = cut === undefined ? bytesOf(`${key}\0`) : prefixRangeEnd(bytesOf(word));
    }
    if (found.size > keysMax) return undefined;
    if (!more || Buffer.compare(range.key, kvs.at(-1)!.key) <= 0) return [...found.values()];
  }
}

/** Other commands have only some of the flags that a session of `ctl` reads. */
function asCtlLine(line: CommandLine): CommandLine {
  if (line.flags.has("discovery-srv")) return line;
  const words = ["endpoints", "token-file", ...Object.keys(connectionFlags)].flatMap((name) =>
    line.given(name) === undefined ? [] : `--${name}=${line.given(name)}`,
  );
  return new CommandLine(ctlTree, ["get", ...words]);
}

/** Fetches candidates from the cluster named by the flags or environment variables. */
export async function fromCluster(
  kind: string,
  typed: string,
  given: CommandLine,
  isLink: boolean,
): Promise<Candidate[]> {
  const line = asCtlLine(given);
  const session = new Session(line, false);
  session.readVariables();
  const wouldAskPassword = /^[^:]+$/.test(line.text("user")) && line.text("password") === "";
  if (wouldAskPassword || line.text("endpoints").includes("$")) return [];
  const client = new GrpcClient({ ...(await session.unconnected()).options, waitsForServer: false });
  const options = { signal: AbortSignal.timeout(timeoutMs) };
  switch (kind) {
    case "member": {
      const { members } = await client.call("memberList", {}, options);
      // etcdctl accepts only IDs. They are also offered if no name matches what was typed.
      const offersIds = isLink || !members.some(({ name }) => name.startsWith(typed));
      return members.map(({ ID, name }) =>
        offersIds || name === "" || members.some((other) => other.ID !== ID && other.name === name)
          ? { word: hexId(ID), description: name || "unstarted" }
          : { word: name, description: hexId(ID) },
      );
    }
    case "lease":
      return (await client.call("leaseLeases", {}, options)).leases.map(({ ID }) => ({
        word: leaseText(ID),
      }));
    case "user":
      return (await client.call("userList", {}, options)).users.map((word) => ({ word }));
    case "role":
      return (await client.call("roleList", {}, options)).roles.map((word) => ({ word }));
    default:
      // Complete up to the next "/". If that gives too many candidates, complete only the next character.
      // The list must not be truncated. The shell inserts the common prefix of all candidates, and for a truncated list
      // that prefix could be too long.
      return (
        (await keysUpTo(/^[^/]*\//, typed, client, options)) ??
        (await keysUpTo(/^./su, typed, client, options)) ??
        []
      );
  }
}
