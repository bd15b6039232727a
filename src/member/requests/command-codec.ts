/** Encodes commands for log entries, and decodes them. */
import { fromBinary } from "@bufbuild/protobuf";
import { decodeUsual } from "../../proto/codec/decode";
import { Encoder } from "../../proto/codec/encode";
import { type Command, CommandSchema } from "../../proto/gen/keelson/command_pb";
import { readVarint, varintEnd, writeVarint } from "../../proto/wire";

/** The nesting limit for decoding. A request may be 100 levels deep, and its `Command` wrapper adds a few more. */
const commandDepthMax = 128;
const encoder = new Encoder();

export function decodeCommand(bytes: Uint8Array): Command {
  return (
    decodeUsual(CommandSchema, bytes) ?? fromBinary(CommandSchema, bytes, { recursionLimit: commandDepthMax })
  );
}

export function encodeCommand(command: Command): Uint8Array {
  return encoder.encode(CommandSchema, command);
}

/** A follower's timestamp may be this far behind the leader's clock. That saves copying most commands. */
const behindMsMax = 100;
/** The protobuf tag of the field `proposed_at_ms`. */
const timeTag = 0x30;

/**
 * Sets `proposed_at_ms` in a follower's encoded command to `leaderMs`, if it is later than that or more than
 * `behindMsMax` earlier. With a later timestamp, a point-in-time restore would omit an acknowledged write. A malformed command is returned unchanged, and fails when it is applied.
 */
export function replaceTimestamp(bytes: Uint8Array, leaderMs: number): Uint8Array {
  let at = 0;
  while (at < bytes.length && bytes[at] !== timeTag) {
    const wireType = bytes[at]! & 7;
    if (bytes[at]! >= 0x80 || (wireType !== 0 && wireType !== 2)) return bytes;
    const end = varintEnd(bytes, at + 1);
    at = wireType === 0 ? end : end + readVarint(bytes, at + 1, end);
  }
  if (at >= bytes.length) return bytes;
  const end = Math.min(varintEnd(bytes, at + 1), bytes.length);
  const proposedAtMs = readVarint(bytes, at + 1, end);
  if (proposedAtMs <= leaderMs && proposedAtMs >= leaderMs - behindMsMax) return bytes;
  const stamped = Buffer.allocUnsafe(bytes.length + 10);
  stamped.set(bytes.subarray(0, at + 1));
  const behind = writeVarint(stamped, at + 1, Math.max(0, Math.round(leaderMs)));
  stamped.set(bytes.subarray(end), behind);
  return stamped.subarray(0, behind + bytes.length - end);
}
