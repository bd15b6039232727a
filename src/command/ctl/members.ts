/** The commands under `member`, and `move-leader`. */
import { refuse, StoreError } from "../../base/errors";
import { hex16, hexId } from "../../base/ids";
import { idIn, membersCalled } from "../../base/domain/member-names";
import { urlFormProblemOf } from "../../base/net/peer-url";
import type { Member, MemberListResponse, ResponseHeader } from "../../proto/gen/etcd/rpc_pb";
import { badArguments } from "./failure";
import { listOrNull } from "./go-json";
import { parseInteger, quote } from "../framework/go-text";
import { isSerializable } from "./keys";
import { fieldLines } from "./printer";
import type { Session } from "./session";
import type { MembershipRequest } from "./membership-preview";

/**
 * Finds a member by ID or else by name; a name such as "db1" is valid hexadecimal too. Under the name etcdctl, only IDs
 * are accepted, with etcdctl's error message `badId`.
 */
async function memberOf(session: Session, text: string, badId: (why: string) => string): Promise<bigint> {
  if (session.isLink) return parseInteger(text, 16, "Uint", (why) => badArguments(badId(why)));
  return findMember((await session.call("memberList", { linearizable: true })).members, text);
}

function findMember(members: readonly Pick<Member, "ID" | "name">[], text: string): bigint {
  const named = membersCalled(members, text).map(({ ID }) => ID);
  if (named.length > 1)
    throw badArguments(
      `several members are named ${quote(text)}; specify one by ID: ${named.map(hexId).join(", ")}`,
    );
  // For an unknown ID, the server responds with the error that scripts expect.
  const found = named[0] ?? idIn(text);
  if (found !== undefined) return found;
  const known = members.map(({ ID, name }) => name || `${hexId(ID)} (not started)`).sort();
  throw badArguments(`member ${quote(text)} not found; the members are ${known.join(", ")}`);
}

/** Previews a change of the member that `text` specifies. `requestOf` gets the member's ID. */
async function previewChange(session: Session, text: string, requestOf: (id: string) => MembershipRequest) {
  const { previewMembership } = await import("./membership-preview");
  await previewMembership(session, (members) => {
    const id = findMember(members, text);
    if (!members.some(({ ID }) => ID === id)) throw refuse("memberNotFound");
    return requestOf(hex16(id));
  });
}

function peerUrlsOf({ line }: Session): string[] {
  if (line.text("peer-urls") === "") throw badArguments("member peer urls not provided");
  const urls = line.text("peer-urls").split(",");
  for (const url of urls.map((one) => one.trim())) {
    const problem = urlFormProblemOf(url);
    if (problem !== undefined) throw new Error(`${problem}: ${url}`);
  }
  return urls;
}

function changeLine(id: bigint, change: string, header: ResponseHeader | undefined): string {
  return `Member ${hexId(id).padStart(16)} ${change} cluster ${hexId(header!.clusterId).padStart(16)}`;
}

export async function add(session: Session): Promise<void> {
  const words = session.line.arguments;
  const hints = words.filter((word) => /^http/i.test(word)).map((url) => `, did you mean --peer-urls=${url}`);
  const [name] = session.exactly(
    1,
    words.length === 0 ? "member name not provided" : `too many arguments${hints.join("")}`,
  );
  const [peerUrls, learner] = [peerUrlsOf(session), session.line.isOn("learner")];
  if (session.line.isOn("dry-run")) {
    const { previewMembership } = await import("./membership-preview");
    return previewMembership(session, () => ({
      method: "POST",
      path: "/members",
      body: { peerUrls, learner },
    }));
  }
  const message = await session.call("memberAdd", { peerURLs: peerUrls, isLearner: learner });
  const { ID, isLearner } = message.member!;
  const cluster = message.members.flatMap((member) =>
    member.peerURLs.map((url) => `${member.ID === ID ? name : member.name}=${url}`),
  );
  const simple = () => [
    changeLine(ID, isLearner ? "added as learner to" : "added to", message.header),
    "",
    `ETCD_NAME=${quote(name)}`,
    `ETCD_INITIAL_CLUSTER=${quote(cluster.join(","))}`,
    `ETCD_INITIAL_ADVERTISE_PEER_URLS=${quote(session.line.text("peer-urls"))}`,
    'ETCD_INITIAL_CLUSTER_STATE="existing"',
  ];
  session.show({ message, simple });
}

async function change(
  session: Session,
  method: "memberRemove" | "memberUpdate" | "memberPromote",
  words: string,
) {
  const [text] = session.exactly(1, "member ID is not provided");
  if (session.line.isOn("dry-run")) {
    if (method === "memberRemove")
      return previewChange(session, text, (id) => ({ method: "DELETE", path: `/members/${id}` }));
    if (method === "memberPromote")
      return previewChange(session, text, (id) => ({ method: "POST", path: `/members/${id}/promote` }));
    const body = { peerUrls: peerUrlsOf(session) };
    return previewChange(session, text, (id) => ({ method: "PUT", path: `/members/${id}`, body }));
  }
  const ID = await memberOf(session, text, (why) => `bad member ID arg (${why}), expecting ID in Hex`);
  const message = await session.call(
    method,
    method === "memberUpdate" ? { ID, peerURLs: peerUrlsOf(session) } : { ID },
  );
  session.show({ message, simple: () => [changeLine(ID, words, message.header)] });
}

export const remove = (session: Session) => change(session, "memberRemove", "removed from");
export const update = (session: Session) => change(session, "memberUpdate", "updated in");
export const promote = (session: Session) => change(session, "memberPromote", "promoted in");

function hexJson({ header, members }: MemberListResponse) {
  return {
    header: {
      cluster_id: hexId(header!.clusterId),
      member_id: hexId(header!.memberId),
      raft_term: header!.raftTerm,
    },
    members: members.map(({ ID, name, peerURLs, clientURLs }) => ({
      ID: hexId(ID),
      name,
      peerURLs,
      clientURLs: listOrNull(clientURLs),
    })),
  };
}

export async function list(session: Session): Promise<void> {
  const message = await session.call("memberList", { linearizable: !isSerializable(session.line) });
  const fieldsOf = ({ ID, name, peerURLs, clientURLs, isLearner }: Member) => [
    ...fieldLines({ ID: session.idField(ID), Name: quote(name) }),
    ...peerURLs.flatMap((url) => fieldLines({ PeerURL: quote(url) })),
    ...clientURLs.flatMap((url) => fieldLines({ ClientURL: quote(url) })),
    ...fieldLines({ IsLearner: isLearner }),
    "",
  ];
  session.show({
    message,
    json: session.isHex ? hexJson(message) : message,
    table: {
      titles: ["id", "status", "name", "peer addrs", "client addrs", "is learner"],
      rows: message.members.map(({ ID, name, peerURLs, clientURLs, isLearner }) => [
        hexId(ID),
        name === "" ? "unstarted" : "started",
        name,
        peerURLs.join(","),
        clientURLs.join(","),
        String(isLearner),
      ]),
    },
    fields: () => [...session.headerFields(message), ...message.members.flatMap(fieldsOf)],
  });
}

export async function moveLeader(session: Session): Promise<void> {
  const [text] = session.exactly(1, "move-leader command needs 1 argument");
  if (session.line.isOn("dry-run"))
    return previewChange(session, text, (id) => ({ method: "POST", path: `/members/${id}/lead` }));
  const targetID = await memberOf(session, text, (why) => why);
  const client = await session.client();
  const asked = client.options.endpoints.map(async (endpoint) => {
    const { header, leader } = await client.at(endpoint).call("status", {}, session.limited);
    if (header?.memberId !== leader)
      throw badArguments(`no leader endpoint given at [${session.endpointNames.join(" ")}]`);
    return { endpoint, leader };
  });
  const { endpoint, leader } = await Promise.any(asked).catch(({ errors }: AggregateError) => {
    throw errors.find((error) => error instanceof StoreError) ?? errors[0];
  });
  const message = await client.at(endpoint).call("moveLeader", { targetID }, session.limited);
  session.show({
    message,
    simple: () => [`Leadership transferred from ${hexId(leader)} to ${hexId(targetID)}`],
  });
}
