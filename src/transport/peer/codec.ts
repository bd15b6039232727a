/**
 * The binary format of messages between members:
 *
 *   length (4 bytes, big-endian) · CRC-32 · version · kind · fields · the sender's history (optional)
 *
 * Length and checksum cover the version and everything after it. Messages contain neither `from` nor `to`,
 * because both are known from the connection's handshake. The checksum is needed because a command that was
 * changed on its way would make one member differ from the others for ever.
 */
import { utf8Text } from "../../base/bytes";
import type { Run } from "../../base/compression/entry-compressor";
import type { Entry, Message, SnapshotPosition } from "../../consensus/types";
import type { MemberId } from "../../base/ids";
import type { PeerMessage, SentHistory } from "../../member/requests/peer-message";
import { ByteReader, ByteWriter, Malformed } from "./bytes";
import { readRuns, type RunListener, writeRuns } from "./compressed-entries";

export const codecVersion = 1;
/** Each message is preceded by its length and its checksum, four bytes each. */
export const prefixBytes = 8;
/** Each message begins with one byte for the version and one for the kind. */
const headBytes = 2;
const methodBytesMax = 256;

type Kind = PeerMessage["kind"];
type Of<K extends Kind> = Extract<PeerMessage, { readonly kind: K }>;
export type Append = Of<"append">;
interface Ends {
  from: MemberId;
  to: MemberId;
}
/**
 * A message without `from` and `to`. The conditional type applies `Omit` to each variant of the union. A plain `Omit`
 * would keep only the fields that all variants share.
 */
type Fields<M> = M extends unknown ? Omit<M, "from" | "to"> : never;

/** A message kind is encoded as its index in this list, so new kinds may only be appended. */
const kinds = [
  "pre-vote",
  "vote",
  "pre-vote-answer",
  "vote-answer",
  "append",
  "append-answer",
  "heartbeat",
  "heartbeat-answer",
  "snapshot",
  "snapshot-status",
  "timeout-now",
  "propose",
  "propose-refused",
  "read-index",
  "read-index-answer",
  "call",
  "call-answer",
  "read-index-with-term",
  "compressed-append",
  // These two precede a message of another kind, and add a field to it.
  "with-receipt",
  "from-outdated",
] as const;
type WireKind = (typeof kinds)[number];

const kindNumbers: ReadonlyMap<WireKind, number> = new Map(kinds.map((kind, number) => [kind, number]));
const voteAnswerKinds: readonly WireKind[] = ["pre-vote-answer", "vote-answer"];
const kindsWithReceipt: readonly WireKind[] = [
  "pre-vote",
  "vote",
  ...voteAnswerKinds,
  "from-outdated",
  "heartbeat",
  "snapshot",
];
const refusalReasons = ["not-leader", "overloaded"] as const;
const outcomes = ["ok", "refused", "failed"] as const;

/** A decoded message of one of these kinds still points into the input buffer, because its payload is not copied. */
const referring: ReadonlySet<number> = new Set(
  (["append", "compressed-append", "propose", "call", "call-answer"] as const).map((kind) =>
    kindNumbers.get(kind)!,
  ),
);

/** Whether the message at `start` will still point into `bytes` after decoding. A message's second byte is its kind. */
export function refersToBytes(bytes: Uint8Array, start: number): boolean {
  return referring.has(bytes[start + 1]!);
}

/**
 * Appends a message with its length and checksum. Throws a RangeError when a number is negative or not an integer. If
 * `runs` is given, an append message is written in compressed form. The runs must cover all its entries.
 */
export function encodeMessage(writer: ByteWriter, message: PeerMessage, runs?: readonly Run[]): void {
  writer.reserve(prefixBytes + 64);
  const start = writer.end;
  writer.end += prefixBytes;
  writer.byte(codecVersion);
  if (message.kind === "append" && runs !== undefined) {
    writer.byte(kindNumbers.get("compressed-append")!);
    writeRuns(writer, runs);
    writer.varint(message.term);
    writeAppend(writer, message, false);
  } else {
    writePrefix(writer, message);
    const hasTerm = message.kind === "read-index" && message.term !== undefined;
    writer.byte(kindNumbers.get(hasTerm ? "read-index-with-term" : message.kind)!);
    writeFields(writer, message);
  }
  if (message.history !== undefined) writeHistory(writer, message.history);
  const { bytes, end } = writer;
  bytes.writeUInt32BE(end - start - prefixBytes, start);
  bytes.writeUInt32BE(Bun.hash.crc32(bytes.subarray(start + prefixBytes, end)), start + 4);
}

/** Decodes the message in `bytes[start, end)`, which excludes the length and checksum. Throws {@link Malformed}. */
export function decodeMessage(
  bytes: Buffer,
  start: number,
  end: number,
  from: MemberId,
  to: MemberId,
  onRun?: RunListener,
): PeerMessage {
  const reader = new ByteReader(bytes, start, end);
  const version = reader.byte();
  if (version !== codecVersion) throw new Malformed(`unsupported message version ${version}`);
  const message = readFields(reader, readKind(reader), onRun) as Fields<PeerMessage> & Partial<Ends>;
  if (reader.at < end) message.history = readHistory(reader);
  reader.finish();
  // Set `from` and `to` in place, because copying the message would cost more than decoding it.
  message.from = from;
  message.to = to;
  return message as PeerMessage;
}

/** Reads a message's four-byte length prefix. Throws if the length is out of bounds. */
export function messageLength(bytes: Buffer, at: number, bytesMax: number): number {
  const length = bytes.readUInt32BE(at);
  if (length < headBytes) throw new Malformed("message too short");
  if (length > bytesMax) throw new Malformed(`invalid message size: ${length} bytes`);
  return length;
}

function writePrefix(writer: ByteWriter, message: PeerMessage): void {
  if ("receipt" in message && message.receipt !== undefined) {
    writer.byte(kindNumbers.get("with-receipt")!);
    writer.varint(message.receipt.index);
    writer.varint(message.receipt.term);
  }
  if ("isOutdated" in message) writer.byte(kindNumbers.get("from-outdated")!);
}

function readKind(reader: ByteReader): WireKind {
  const number = reader.byte();
  const kind = kinds[number];
  if (kind === undefined) throw new Malformed(`unknown message type ${number}`);
  return kind;
}

/** Reads the message after a prefix, which must be of one of the `allowed` kinds. */
function readPrefixed(reader: ByteReader, allowed: readonly WireKind[]): Fields<PeerMessage> {
  const kind = readKind(reader);
  if (!allowed.includes(kind)) throw new Malformed(`unexpected prefix before a message of type ${kind}`);
  return readFields(reader, kind, undefined);
}

function writeHistory(writer: ByteWriter, { mark, agreedIndex }: SentHistory): void {
  writer.varint(mark.index);
  writer.varint(mark.entries);
  writer.varint(mark.outcomes);
  writer.varint(mark.anchor);
  writer.varint(agreedIndex);
}

function readHistory(reader: ByteReader): SentHistory {
  return {
    mark: {
      index: reader.varint(),
      entries: reader.varint(),
      outcomes: reader.varint(),
      anchor: reader.varint(),
    },
    agreedIndex: reader.varint(),
  };
}

function writeFields(writer: ByteWriter, message: PeerMessage): void {
  switch (message.kind) {
    case "propose":
      writer.varint(message.term);
      writer.fixed64(message.incarnation);
      writer.varint(message.batch);
      writer.varint(message.payloads.length);
      for (const payload of message.payloads) writer.block(payload);
      return;
    case "propose-refused":
      writer.varint(message.term);
      writer.fixed64(message.incarnation);
      writer.varint(message.batch);
      writer.byte(refusalReasons.indexOf(message.reason));
      return;
    case "read-index":
      writer.fixed64(message.incarnation);
      writer.varint(message.context);
      if (message.term !== undefined) writer.varint(message.term);
      return;
    case "read-index-answer":
      writer.fixed64(message.incarnation);
      writer.varint(message.context);
      writer.boolean(message.index !== undefined);
      if (message.index !== undefined) writer.varint(message.index);
      return;
    case "call":
      writer.fixed64(message.incarnation);
      writer.varint(message.id);
      writer.block(Buffer.from(message.method, "utf8"));
      writer.block(message.body);
      return;
    case "call-answer":
      writer.fixed64(message.incarnation);
      writer.varint(message.id);
      writer.byte(outcomes.indexOf(message.outcome));
      writer.block(message.body);
      return;
    default:
      writeConsensus(writer, message);
  }
}

function writeConsensus(writer: ByteWriter, message: Message): void {
  writer.varint(message.term);
  switch (message.kind) {
    case "pre-vote":
    case "vote":
      writer.varint(message.lastIndex);
      writer.varint(message.lastTerm);
      writer.boolean(message.transfer);
      return;
    case "pre-vote-answer":
    case "vote-answer":
      writer.boolean(message.granted);
      writer.varint(message.commit);
      writer.varint(message.commitTerm);
      return;
    case "append":
      return writeAppend(writer, message, true);
    case "append-answer":
      writer.boolean(message.accepted);
      writer.varint(message.index);
      writer.varint(message.hintIndex);
      writer.varint(message.hintTerm);
      return;
    case "heartbeat":
      writer.varint(message.commit);
      writer.varint(message.readRound);
      return;
    case "heartbeat-answer":
      writer.varint(message.readRound);
      return;
    case "snapshot":
      writePosition(writer, message.position);
      return;
    case "snapshot-status":
      writer.boolean(message.ok);
      return;
    case "timeout-now":
  }
}

/**
 * Writes the fields of an append after its term. The entries' indexes are omitted, because they are consecutive. A term
 * is written only if it differs from the previous entry's term.
 */
function writeAppend(writer: ByteWriter, append: Append, withPayloads: boolean): void {
  const { previousIndex, previousTerm, commit, entries } = append;
  writer.varint(previousIndex);
  writer.varint(previousTerm);
  writer.varint(commit);
  writer.varint(entries.length);
  let index = previousIndex;
  let term = previousTerm;
  for (const entry of entries) {
    if (entry.index !== ++index) throw new RangeError("entries are not consecutive");
    const newTerm = entry.term !== term;
    writer.byte((entry.kind === "configuration" ? 1 : 0) | (newTerm ? 2 : 0));
    if (newTerm) writer.varint(entry.term);
    term = entry.term;
    if (withPayloads) writer.block(entry.data);
  }
}

function writePosition(writer: ByteWriter, { index, term, configuration }: SnapshotPosition): void {
  writer.varint(index);
  writer.varint(term);
  for (const ids of [configuration.voters, configuration.learners]) {
    writer.varint(ids.length);
    for (const id of ids) writer.fixed64(id);
  }
}

function readFields(reader: ByteReader, kind: WireKind, onRun: RunListener | undefined): Fields<PeerMessage> {
  switch (kind) {
    case "compressed-append": {
      const payloads = readRuns(reader, onRun);
      return readAppend(reader, reader.varint(), payloads);
    }
    case "with-receipt": {
      const receipt = { index: reader.varint(), term: reader.varint() };
      return Object.assign(readPrefixed(reader, kindsWithReceipt), { receipt });
    }
    case "from-outdated":
      return Object.assign(readPrefixed(reader, voteAnswerKinds), { isOutdated: true });
    case "propose": {
      const term = reader.varint();
      const incarnation = reader.fixed64();
      const batch = reader.varint();
      const payloads: Uint8Array[] = [];
      for (let left = reader.count(1); left > 0; left--) payloads.push(reader.block());
      return { kind, term, incarnation, batch, payloads };
    }
    case "propose-refused":
      return {
        kind,
        term: reader.varint(),
        incarnation: reader.fixed64(),
        batch: reader.varint(),
        reason: oneOf(reader, refusalReasons),
      };
    case "read-index":
      return { kind, incarnation: reader.fixed64(), context: reader.varint() };
    case "read-index-with-term":
      return {
        kind: "read-index",
        incarnation: reader.fixed64(),
        context: reader.varint(),
        term: reader.varint(),
      };
    case "read-index-answer":
      return {
        kind,
        incarnation: reader.fixed64(),
        context: reader.varint(),
        index: reader.boolean() ? reader.varint() : undefined,
      };
    case "call":
      return {
        kind,
        incarnation: reader.fixed64(),
        id: reader.varint(),
        method: readMethod(reader),
        body: reader.block(),
      };
    case "call-answer":
      return {
        kind,
        incarnation: reader.fixed64(),
        id: reader.varint(),
        outcome: oneOf(reader, outcomes),
        body: reader.block(),
      };
    default:
      return readConsensus(reader, kind);
  }
}

function readConsensus(reader: ByteReader, kind: Message["kind"]): Fields<Message> {
  const term = reader.varint();
  switch (kind) {
    case "pre-vote":
    case "vote":
      return {
        kind,
        term,
        lastIndex: reader.varint(),
        lastTerm: reader.varint(),
        transfer: reader.boolean(),
      };
    case "pre-vote-answer":
    case "vote-answer":
      return {
        kind,
        term,
        granted: reader.boolean(),
        commit: reader.varint(),
        commitTerm: reader.varint(),
      };
    case "append":
      return readAppend(reader, term);
    case "append-answer":
      return {
        kind,
        term,
        accepted: reader.boolean(),
        index: reader.varint(),
        hintIndex: reader.varint(),
        hintTerm: reader.varint(),
      };
    case "heartbeat":
      return { kind, term, commit: reader.varint(), readRound: reader.varint() };
    case "heartbeat-answer":
      return { kind, term, readRound: reader.varint() };
    case "snapshot":
      return { kind, term, position: readPosition(reader) };
    case "snapshot-status":
      return { kind, term, ok: reader.boolean() };
    case "timeout-now":
      return { kind, term };
  }
}

/** For a compressed append, `payloads` has the entries' data. Without it, each entry's data is read from `reader`. */
function readAppend(reader: ByteReader, term: number, payloads?: readonly Uint8Array[]): Fields<Append> {
  const previousIndex = reader.varint();
  const previousTerm = reader.varint();
  const commit = reader.varint();
  const entries = readEntries(reader, previousIndex, previousTerm, payloads);
  return { kind: "append", term, previousIndex, previousTerm, entries, commit };
}

function readEntries(
  reader: ByteReader,
  previousIndex: number,
  previousTerm: number,
  payloads: readonly Uint8Array[] | undefined,
): Entry[] {
  const entries: Entry[] = [];
  let term = previousTerm;
  const count = reader.count(payloads === undefined ? 2 : 1);
  if (count !== (payloads?.length ?? count))
    throw new Malformed("the numbers of entries and payloads differ");
  if (!Number.isSafeInteger(previousIndex + count)) throw new Malformed("an index is too large");
  for (let i = 1; i <= count; i++) {
    const flags = reader.byte();
    if (flags > 3) throw new Malformed("unknown entry type");
    if ((flags & 2) !== 0) {
      const newTerm = reader.varint();
      if (newTerm === term) throw new Malformed("a term change repeats the previous term");
      term = newTerm;
    }
    entries.push({
      term,
      index: previousIndex + i,
      kind: (flags & 1) === 0 ? "command" : "configuration",
      data: payloads?.[i - 1] ?? reader.block(),
    });
  }
  return entries;
}

function readPosition(reader: ByteReader): SnapshotPosition {
  const index = reader.varint();
  const term = reader.varint();
  const [voters, learners] = [readIds(reader), readIds(reader)];
  return { index, term, configuration: { voters, learners } };
}

function readIds(reader: ByteReader): MemberId[] {
  const ids: MemberId[] = [];
  for (let left = reader.count(8); left > 0; left--) ids.push(reader.fixed64());
  return ids;
}

function readMethod(reader: ByteReader): string {
  const bytes = reader.block();
  if (bytes.length > methodBytesMax) throw new Malformed("the method name is too long");
  const method = utf8Text(bytes);
  if (method === undefined) throw new Malformed("the method name is not valid text");
  return method;
}

function oneOf<T>(reader: ByteReader, choices: readonly T[]): T {
  const choice = choices[reader.byte()];
  if (choice === undefined) throw new Malformed("unknown enum value");
  return choice;
}
