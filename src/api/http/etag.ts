/** Conditional requests (RFC 9110, section 13). The entity tag of a key is its mod revision in quotes. */
import { int64Max } from "../../base/ids";
import { Problem } from "./problem";

/** The entity tags of an If-Match or If-None-Match header, as mod revisions. */
export type TagList = "*" | readonly bigint[];

/** A header with more entity tags than this is refused. */
const tagsMax = 32;

export function entityTag(modRevision: bigint): string {
  return `"${modRevision}"`;
}

/**
 * The entity tags in a header, without their quotes. Weak tags count like strong ones, because a proxy that
 * compresses an answer makes its tag weak. Throws a Problem.
 */
export function listedTags(header: string | undefined, name: string): "*" | readonly string[] | undefined {
  if (header === undefined) return undefined;
  const text = header.trim();
  if (text === "*") return "*";
  const tags: string[] = [];
  const part = /\s*(?:W\/)?"([\x21\x23-\x7e\x80-\xff]*)"\s*(?:,|$)|\s*,/y;
  while (part.lastIndex < text.length) {
    const found = part.exec(text);
    if (found === null) {
      throw new Problem("bad-parameter", `${name} must be * or a list of quoted entity tags.`, {
        fix: `Send the ETag from an earlier response unchanged, including the quotes: ${name}: "42"`,
      });
    }
    if (found[1] === undefined) continue;
    tags.push(found[1]);
    if (tags.length > tagsMax)
      throw new Problem("bad-parameter", `${name} lists more than ${tagsMax} entity tags.`);
  }
  if (tags.length === 0) throw new Problem("bad-parameter", `${name} must not be empty.`);
  return tags;
}

/** Parses a header's entity tags as mod revisions. Skips tags that are not valid revisions: they match no key. */
export function tagList(header: string | undefined, name: string): TagList | undefined {
  const listed = listedTags(header, name);
  if (listed === undefined || listed === "*") return listed;
  const revisions = listed.filter((tag) => /^[1-9]\d{0,18}$/.test(tag)).map(BigInt);
  return [...new Set(revisions)].filter((revision) => revision <= int64Max);
}

/**
 * Whether the list contains the current mod revision of a key.
 * `modRevision` is undefined when the key does not exist.
 */
export function matches(list: TagList, modRevision: bigint | undefined): boolean {
  if (modRevision === undefined) return false;
  return list === "*" || list.includes(modRevision);
}
