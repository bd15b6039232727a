/** Reads whose log a directory holds, without opening the log. */
import type { Disk } from "../../base/ports";
import {
  formatVersion,
  frameHeaderBytes,
  frameIsIntact,
  FrameType,
  readFrameHeader,
  readSegmentStart,
  segmentStartBytes,
  viewOf,
} from "./format";
import { segmentSequence } from "./segment";
import type { LogIdentity } from "./types";

/** Undefined if no segment has an intact first frame of a known format. */
export function readLogIdentity(directory: string, disk: Disk): LogIdentity | undefined {
  for (const name of disk.list(directory)) {
    if (segmentSequence(name) === undefined) continue;
    const file = disk.open(`${directory}/${name}`, "read");
    try {
      const head = file.read(0, frameHeaderBytes);
      const header = readFrameHeader(head, viewOf(head), 0);
      if (header?.type !== FrameType.start || header.version > formatVersion) continue;
      const frame = file.read(0, frameHeaderBytes + header.bodyLength);
      if (header.bodyLength >= segmentStartBytes && frameIsIntact(frame, header))
        return readSegmentStart(frame.subarray(frameHeaderBytes)).identity;
    } finally {
      file.close();
    }
  }
  return undefined;
}
