/** @jsxImportSource #console */
/** Helpers shared by the pages that show a snapshot opened for a restore. */
import { emptyBytes, fromBinaryString, toBinaryString } from "../../../base/bytes";
import { type Preview, scopeOf } from "../../../service/restore/preview";
import type { Counts } from "../../../service/restore/previews";
import { Fact, Facts, Mono } from "../../components/values";
import type { Html } from "../../html";
import type { PageContent, PageRequest, PostRequest } from "../../page";
import { address } from "../../query";
import { countOf } from "../../../base/text/format";
import { plainLine } from "../../../values/visible";
import { formBytes, parameter, queryBytes } from "../keys/list-url";

/** These pages require root, because a snapshot contains all values and password hashes. */
export const forRoot = { section: "restore", permission: "root" } as const;
export const home = { text: "Restore", href: "/ui/restore" } as const;

export function previewOf({ services, path }: PageRequest): Preview {
  return services.previews.get(path["id"] ?? "");
}

export function prefixOf({ query }: PageRequest): Uint8Array {
  return queryBytes(query, "prefix") ?? emptyBytes;
}

/** From a hidden field in base64url, or from a text field. */
export function postedPrefix({ form }: PostRequest): Uint8Array {
  return formBytes(form, "prefix") ?? form.bytes("prefix") ?? emptyBytes;
}

/** The prefix in the URL if it is within the preview's prefix, and otherwise the preview's prefix. */
export function prefixIn(request: PageRequest, preview: Preview): Uint8Array {
  const prefix = prefixOf(request);
  return toBinaryString(prefix).startsWith(scopeOf(preview)) ? prefix : fromBinaryString(scopeOf(preview));
}

export function previewHref(
  { id }: Preview,
  page: "" | "/key" | "/value" | "/copy" | "/replace" | "/progress" = "",
  parameters: Parameters<typeof address>[1] = {},
): string {
  return address(`/ui/restore/${id}${page}`, parameters);
}

/** The parent prefix of a key or prefix: "a/b/c" and "a/b/c/" both give "a/b/". */
export function parentOf(name: Uint8Array): Uint8Array {
  return name.subarray(0, name.subarray(0, -1).lastIndexOf("/".charCodeAt(0)) + 1);
}

export function titleOf({ facts }: Preview): string {
  return facts === undefined ? "Preview" : `Preview of revision ${facts.revision}`;
}

export function trailOf(
  preview: Preview,
  prefix: Uint8Array = emptyBytes,
): NonNullable<PageContent["trail"]> {
  const level = { text: plainLine(prefix, 80), href: previewHref(preview, "", parameter("prefix", prefix)) };
  return [
    { text: titleOf(preview), href: previewHref(preview) },
    ...(prefix.length <= scopeOf(preview).length ? [] : [level]),
  ];
}

/** Paths and names are set in monospace. The other sources are described in words. */
export function Source({ of: { origin, source } }: { readonly of: Preview }): Html {
  return origin.kind === "history" || origin.kind === "undo" ? (
    <>{source}</>
  ) : (
    <Mono text={source} charactersMax={80} />
  );
}

export function CountFacts({ of }: { readonly of: Counts }): Html {
  return (
    <Facts class="key-facts">
      <Fact label="Changed since">{countOf(of.changed)}</Fact>
      <Fact label="Deleted since">{countOf(of.deleted)}</Fact>
      <Fact label="Added since">{countOf(of.added)}</Fact>
      <Fact label="Unchanged">{countOf(of.same)}</Fact>
    </Facts>
  );
}
