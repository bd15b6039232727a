/** The syntax of the names in a certificate, as far as Go's parser checks it. */
import { isIP } from "node:net";
import { utf8Text } from "../../base/bytes";
import { derTag } from "../../base/crypto/der";

const matching = (pattern: RegExp) => (bytes: Buffer) => pattern.exec(bytes.toString("latin1"))?.[0];

function bmpText(bytes: Buffer): string | undefined {
  if (bytes.length % 2 !== 0) return undefined;
  const text = Buffer.from(bytes).swap16().toString("utf16le").replace(/\0$/, "");
  return /[\ud800-\udfff\ufdd0-\ufdef\ufffe\uffff]/.test(text) ? undefined : text;
}

/** A decoder for each string type. It returns undefined for bytes that the type does not allow. */
const stringTypes: Readonly<Record<number, (bytes: Buffer) => string | undefined>> = {
  // A leading byte-order mark is part of the name.
  [derTag.utf8String]: (bytes) => (utf8Text(bytes) === undefined ? undefined : bytes.toString()),
  [derTag.numericString]: matching(/^[\d ]*$/),
  [derTag.printableString]: matching(/^[A-Za-z\d &-/:=?]*$/),
  [derTag.teletexString]: (bytes) => bytes.toString("latin1"),
  [derTag.ia5String]: matching(/^[^\x80-\xff]*$/),
  [derTag.bmpString]: bmpText,
};

/** Decodes an attribute of a subject or an issuer. Throws if it is not a valid string. */
export function attributeText(tag: number, bytes: Buffer): string {
  const text = stringTypes[tag]?.(bytes);
  if (text === undefined) throw new Error("x509: invalid RDNSequence: invalid attribute value");
  return text;
}

export const isDomain = (name: string): boolean => name.split(".").every((label) => /^[!-~]+$/.test(label));

/** A leading dot stands for the subdomains. An empty constraint matches everything. */
export const isDomainConstraint = (text: string): boolean => text === "" || isDomain(text.replace(/^\./, ""));

/** RFC 2821, section 4.1.2. */
export function isEmailAddress(text: string): boolean {
  const [, quoted, plain = "", domain] =
    /^(?:("(?:[^\0\t\n\r"\\]|\\[^\0\n\r])*")|((?:[\w!#-'*+./=?^`{-~-]|\\.)+))@(.*)$/s.exec(text) ?? [];
  if (domain === undefined || (domain !== "" && !isDomain(domain))) return false;
  return quoted !== undefined || !plain.replaceAll(/\\(.)/gs, "$1").split(".").includes("");
}

/** Whether the second half of an address constraint is a prefix mask. */
export function hasPrefixMask(network: Buffer): boolean {
  const mask = [...network.subarray(network.length / 2)];
  return !mask
    .map((byte) => byte.toString(2).padStart(8, "0"))
    .join("")
    .includes("01");
}

const hasBadEscape = (text: string): boolean => /%(?![\da-f]{2})/i.test(text);

/** Whether Go's `url.Parse` accepts the text, and its host is a domain. */
export function isUri(text: string): boolean {
  const [, scheme = "", rest = "", query = "", fragment = ""] =
    /^([a-z][a-z\d+.-]*:)?([^?#]*)([^#]*)(.*)$/is.exec(text)!;
  if (/[^ -~]/.test(rest + query) || hasBadEscape(fragment)) return false;
  if (!rest.startsWith("/") && scheme !== "") return true;
  if (hasBadEscape(rest) || /^[^/]*:/.test(rest)) return false;
  const [, user = "", host = ""] = /^\/\/(?:([^/]*)@)?([^/]*)/.exec(rest) ?? [];
  return /^[\w!$-.:;=@~]*$/.test(user) && (host === "" || isUriHost(host, /^https?:/i.test(scheme)));
}

function isUriHost(host: string, isHttp: boolean): boolean {
  const name = host.replace(/:\d*$/, "");
  const address = /^\[(.*?)(?:%25[\w.~-]+)?\]$/.exec(name)?.[1];
  if (address !== undefined) return !address.includes("%") && isIP(address) === 6;
  if (name.includes(":") && (isHttp || name === host)) return false;
  return /^(?:[\w!"$&-.:-<=>\]~]|%25)*$/.test(name) && isDomain(host);
}
