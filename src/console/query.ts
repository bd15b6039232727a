/** The query parameters of a URL. A parameter can be read as text, or as bytes if it holds a key of the store. */
import { queryParameters } from "../api/http/raw-target";

const utf8 = new TextDecoder("utf-8", { fatal: false });

export class Query {
  readonly #parameters: ReadonlyMap<string, readonly Uint8Array[]>;

  /** Throws a Problem when a percent escape is invalid. */
  constructor(given: string | ReadonlyMap<string, readonly Uint8Array[]>) {
    this.#parameters = typeof given === "string" ? queryParameters(given) : given;
  }

  bytes(name: string): Uint8Array | undefined {
    return this.#parameters.get(name)?.[0];
  }

  text(name: string): string | undefined {
    const bytes = this.bytes(name);
    return bytes === undefined ? undefined : utf8.decode(bytes);
  }

  /** All values with this name, for example the ticked check boxes. */
  all(name: string): readonly string[] {
    return this.allBytes(name).map((bytes) => utf8.decode(bytes));
  }

  allBytes(name: string): readonly Uint8Array[] {
    return this.#parameters.get(name) ?? [];
  }

  has(name: string): boolean {
    return this.#parameters.has(name);
  }

  /** Parses a parameter as a non-negative integer. Undefined if it is missing or invalid. */
  number(name: string): number | undefined {
    // Spaces are ignored, because numbers copied from a console page have them between groups of digits.
    const text = this.text(name)?.replace(/\s/g, "");
    return text !== undefined && /^\d{1,15}$/.test(text) ? Number(text) : undefined;
  }
}

/** Adds query parameters to a URL. Those that are undefined are left out. Bytes are percent-escaped. */
export function address(
  path: string,
  parameters: Readonly<Record<string, string | number | bigint | Uint8Array | boolean | undefined>> = {},
): string {
  const parts: string[] = [];
  for (const [name, value] of Object.entries(parameters)) {
    if (value === undefined || value === false) continue;
    const text = value instanceof Uint8Array ? escapeBytes(value) : encodeURIComponent(String(value));
    parts.push(value === true ? name : `${name}=${text}`);
  }
  return parts.length === 0 ? path : `${path}?${parts.join("&")}`;
}

const escapedBytes = Array.from({ length: 256 }, (_, byte) => {
  const character = String.fromCharCode(byte);
  return /[\w.~/:-]/.test(character) ? character : `%${byte.toString(16).toUpperCase().padStart(2, "0")}`;
});

/** Percent-escapes bytes, except letters, digits and a few safe characters. */
export function escapeBytes(bytes: Uint8Array): string {
  let text = "";
  for (const byte of bytes) text += escapedBytes[byte];
  return text;
}
