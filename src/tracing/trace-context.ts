/** Parses the headers of W3C Trace Context. */

/** The caller's span. IDs are in hex. */
export interface Parent {
  readonly traceId: string;
  readonly spanId: string;
  readonly isSampled: boolean;
}

const traceparentFormat = /^([\da-f]{2})-([\da-f]{32})-([\da-f]{16})-([\da-f]{2})(-|$)/;
const allZeros = /^0+$/;
/** The specification asks to pass on at least this much. */
const traceStateCharactersMax = 512;
const traceStateMember = /^[a-z\d][a-z\d_*/@-]*=[\x20-\x2b\x2d-\x3c\x3e-\x7e]+$/;

/** Undefined if the header is missing or invalid. The request then counts as one without a trace context. */
export function parseTraceparent(header: string | undefined): Parent | undefined {
  const parts = header === undefined ? null : traceparentFormat.exec(header);
  if (parts === null) return undefined;
  const [, version, traceId = "", spanId = "", flags = "", more] = parts;
  // Only later versions may have further fields.
  if (version === "ff" || (version === "00" && more !== "")) return undefined;
  if (allZeros.test(traceId) || allZeros.test(spanId)) return undefined;
  return { traceId, spanId, isSampled: (Number.parseInt(flags, 16) & 1) === 1 };
}

/** Returns the list without optional white space. Empty if the header is missing, invalid or too long. */
export function parseTracestate(header: string | undefined): string {
  if (header === undefined || header.length > traceStateCharactersMax) return "";
  const members = header.split(",").flatMap((member) => member.trim() || []);
  return members.every((member) => traceStateMember.test(member)) ? members.join(",") : "";
}
