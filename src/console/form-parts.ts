/**
 * Splits the body of a posted form into its parts, in linear time. The runtime's `formData()` is not used, because it
 * cannot limit the number of parts, and replaces bytes that are not UTF-8.
 */
import { Problem } from "../api/http/problem";
import { percentDecode } from "../api/http/raw-target";
import { pacer } from "../api/pacer";

export interface FormPart {
  readonly name: string;
  /** Set if the part is an uploaded file. Empty if the user chose none. */
  readonly fileName?: string;
  readonly bytes: Uint8Array;
}

export const formFieldsMax = 2_000;
const nameBytesMax = 256;
const partHeaderBytesMax = 4 * 1024;
/** A long value is decoded in pieces of this size, so that other work can run in between. */
const decodedPieceBytes = 256 * 1024;

function checkFieldCount(count: number): void {
  if (count <= formFieldsMax) return;
  throw new Problem("too-large", `The form has more than ${formFieldsMax} fields.`, {
    fix: "Select fewer items at a time.",
  });
}

function malformed(cause: string): Problem {
  return new Problem("bad-body", `Invalid form: ${cause}.`, {
    fix: "Reload the page and submit the form again.",
  });
}

/** Parses `application/x-www-form-urlencoded`. Throws a Problem. */
export async function urlEncodedParts(body: Buffer): Promise<FormPart[]> {
  const pace = pacer();
  const decode = async (encoded: Buffer): Promise<Buffer> => {
    const pieces: Uint8Array[] = [];
    for (let start = 0, end = 0; start < encoded.length; start = end) {
      end = start + decodedPieceBytes;
      // Do not split a percent escape.
      if (encoded[end - 1] === 0x25) end -= 1;
      else if (encoded[end - 2] === 0x25) end -= 2;
      const piece = percentDecode(encoded.toString("latin1", start, end), true);
      if (piece === undefined) throw malformed("the percent-encoding is malformed");
      pieces.push(piece);
      await pace();
    }
    return Buffer.concat(pieces);
  };
  const parts: FormPart[] = [];
  for (let start = 0, count = 1; start < body.length; count++) {
    checkFieldCount(count);
    const separator = body.indexOf(0x26, start);
    const field = body.subarray(start, separator === -1 ? body.length : separator);
    start += field.length + 1;
    if (field.length === 0) continue;
    const equals = field.indexOf(0x3d);
    const name = equals === -1 ? field : field.subarray(0, equals);
    if (name.length > nameBytesMax) throw malformed(`a field name is longer than ${nameBytesMax} bytes`);
    parts.push({
      name: (await decode(name)).toString(),
      bytes: await decode(field.subarray(name.length + 1)),
    });
  }
  return parts;
}

/** Parses `multipart/form-data` (RFC 7578). The parts are views of `body`. Throws a Problem. */
export async function multipartParts(contentType: string, body: Buffer): Promise<FormPart[]> {
  const [, quoted, bare] =
    /;\s*boundary=(?:"([^"]{1,70})"|([^\s";]{1,70})(?![^\s;]))/i.exec(contentType) ?? [];
  const boundary = quoted ?? bare;
  if (boundary === undefined) throw malformed("the Content-Type header has no valid boundary");
  const delimiter = Buffer.from(`\r\n--${boundary}`, "latin1");
  const pace = pacer();
  const find = async (wanted: Buffer, from: number): Promise<number> => {
    for (let start = from; start < body.length; start += decodedPieceBytes) {
      const found = body.subarray(start, start + decodedPieceBytes + wanted.length).indexOf(wanted);
      await pace();
      if (found !== -1) return start + found;
    }
    throw malformed("the multipart body is truncated");
  };
  const parts: FormPart[] = [];
  // The first delimiter has no line end before it.
  let at = (await find(delimiter.subarray(2), 0)) + delimiter.length - 2;
  while (body.toString("latin1", at, at + 2) !== "--") {
    checkFieldCount(parts.length + 1);
    const end = await find(delimiter, at);
    const headerBytes = body.subarray(at, Math.min(end, at + partHeaderBytesMax)).indexOf("\r\n\r\n");
    if (headerBytes === -1) throw malformed("the header of a multipart field is missing or too long");
    const header = body.toString("utf8", at, at + headerBytes);
    const disposition = /\r\ncontent-disposition:(.*)/i.exec(header)?.[1] ?? "";
    const [name, fileName] = [/; *name=(?:"([^"]*)"|([^\s;]+))/i, /; *filename=(?:"([^"]*)"|([^\s;]+))/i]
      .map((pattern) => pattern.exec(disposition))
      .map((match) => (match?.[1] ?? match?.[2])?.replaceAll("%22", '"'));
    if (name === undefined) throw malformed("a multipart field has no name");
    const bytes = body.subarray(at + headerBytes + 4, end);
    parts.push(fileName === undefined ? { name, bytes } : { name, fileName, bytes });
    at = end + delimiter.length;
  }
  return parts;
}
