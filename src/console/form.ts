/** Reads the fields of a posted form. They are bytes, because browsers may send text that is not UTF-8. */
import { Problem } from "../api/http/problem";
import { pacer } from "../api/pacer";
import { type FormPart, multipartParts, urlEncodedParts } from "./form-parts";
import { Query } from "./query";

const hashedPieceBytes = 256 * 1024;

interface UploadedFile {
  readonly name: string;
  readonly bytes: Uint8Array;
}

/** The fields and files of a posted form. Values from text areas have CRLF line endings. */
export class Form extends Query {
  readonly #files = new Map<string, UploadedFile>();

  private constructor(private readonly parts: readonly FormPart[]) {
    const fields = new Map<string, Uint8Array[]>();
    super(fields);
    for (const { name, fileName, bytes } of parts) {
      if (fileName !== undefined) this.#files.set(name, { name: fileName, bytes });
      else if (fields.get(name)?.push(bytes) === undefined) fields.set(name, [bytes]);
    }
  }

  /** Parses a URL-encoded or multipart form. Throws a Problem if it is invalid or has another content type. */
  static async read(contentType: string | undefined, body: Uint8Array): Promise<Form> {
    const bytes = Buffer.from(body.buffer, body.byteOffset, body.length);
    if (/^application\/x-www-form-urlencoded\s*(?:;|$)/i.test(contentType ?? ""))
      return new Form(await urlEncodedParts(bytes));
    if (/^multipart\/form-data\s*;/i.test(contentType ?? ""))
      return new Form(await multipartParts(contentType!, bytes));
    throw new Problem(
      "unsupported-media-type",
      `Expected form data, but the Content-Type is ${contentType ?? "missing"}.`,
    );
  }

  /** The fields as text, in the order of the form. */
  entries(): [name: string, value: string][] {
    const fields = this.parts.filter(({ fileName }) => fileName === undefined);
    return fields.map(({ name, bytes }) => [name, Buffer.from(bytes).toString()]);
  }

  /** Hashes the fields and files. The raw body cannot be hashed, because its multipart boundary is random. */
  async digest(): Promise<string> {
    const hasher = new Bun.CryptoHasher("sha256");
    const pace = pacer();
    for (const { name, fileName, bytes } of this.parts) {
      hasher.update(JSON.stringify([name, fileName, bytes.length]));
      for (let at = 0; at < bytes.length; at += hashedPieceBytes) {
        hasher.update(bytes.subarray(at, at + hashedPieceBytes));
        await pace();
      }
    }
    return hasher.digest("base64");
  }

  file(name: string): UploadedFile | undefined {
    return this.#files.get(name);
  }
}
