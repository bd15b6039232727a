/** Reads the fields of a posted form. They are bytes, because browsers may send text that is not UTF-8. */
import { Problem } from "../api/http/problem";
import { type FormPart, multipartParts, urlEncodedParts } from "./form-parts";

const utf8 = new TextDecoder("utf-8", { fatal: false });

interface UploadedFile {
  readonly name: string;
  readonly bytes: Uint8Array;
}

export class Form {
  readonly #fields = new Map<string, Uint8Array[]>();
  readonly #files = new Map<string, UploadedFile>();

  private constructor(parts: readonly FormPart[]) {
    for (const { name, fileName, bytes } of parts) {
      if (fileName !== undefined) this.#files.set(name, { name: fileName, bytes });
      else if (this.#fields.get(name)?.push(bytes) === undefined) this.#fields.set(name, [bytes]);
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

  /** The bytes of a field. Browsers send line ends of text areas as CR LF. */
  bytes(name: string): Uint8Array | undefined {
    return this.#fields.get(name)?.[0];
  }

  text(name: string): string | undefined {
    const bytes = this.bytes(name);
    return bytes === undefined ? undefined : utf8.decode(bytes);
  }

  /** All fields with this name, for example the ticked check boxes. */
  all(name: string): readonly string[] {
    return this.allBytes(name).map((bytes) => utf8.decode(bytes));
  }

  allBytes(name: string): readonly Uint8Array[] {
    return this.#fields.get(name) ?? [];
  }

  file(name: string): UploadedFile | undefined {
    return this.#files.get(name);
  }
}
