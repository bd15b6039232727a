/** Reads the content of SETTINGS frames. */
import { ConnectionError } from "./connection-error";
import { errorCode, frameBytesDefault, frameBytesMax, readUint32, setting, windowBytesMax } from "./protocol";

/**
 * Passes each setting in `bytes[start, end)` to `hear`. The caller has
 * checked the length. Throws when a value is not allowed.
 */
export function readSettings(
  bytes: Uint8Array,
  start: number,
  end: number,
  hear: (name: number, value: number) => void,
): void {
  for (let at = start; at < end; at += 6) {
    const name = (bytes[at]! << 8) | bytes[at + 1]!;
    const value = readUint32(bytes, at + 2);
    if (name === setting.enablePush && value > 1) {
      throw new ConnectionError(errorCode.protocolError, "ENABLE_PUSH is neither 0 nor 1");
    }
    if (name === setting.initialWindowSize && value > windowBytesMax) {
      throw new ConnectionError(errorCode.flowControlError, "INITIAL_WINDOW_SIZE too large");
    }
    if (name === setting.maxFrameSize && (value < frameBytesDefault || value > frameBytesMax)) {
      throw new ConnectionError(errorCode.protocolError, "MAX_FRAME_SIZE out of range");
    }
    hear(name, value);
  }
}
