/** Helpers shared by the pages that show a snapshot opened for a restore. */
import type { Answer } from "../../../api/http/answer";
import { emptyBytes, fromBinaryString, toBinaryString } from "../../../base/bytes";
import { type Preview, scopeOf } from "../../../service/restore/preview";
import { isSnapshotName } from "../../../service/snapshots/snapshot-info";
import { pageHeaders } from "../../headers";
import type { PageContent, PageRequest, PostRequest } from "../../page";
import { address } from "../../query";
import { plainLine } from "../../../values/visible";
import { formBytes, parameter, prefixOf } from "../keys/list-url";
import { withBackupTimes } from "../backups/problem";
import { snapshotOrigin } from "../snapshots";
import { openParameter } from "./opening";

/** These pages require root, because a snapshot contains all values and password hashes. */
export const forRoot = { section: "restore", permission: "root" } as const;
export const home = { text: "Restore", href: "/ui/restore" } as const;

export const deletionsHref = address(home.href, { source: "deletion" });

/** The URL of the first step, or with `source` of the second. */
export function sourceHref(prefix: Uint8Array, source?: string, from?: string): string {
  return address(home.href, { source, from, ...parameter("prefix", prefix) });
}

export function previewOf({ services, path }: PageRequest): Preview {
  return services.previews.get(path["id"] ?? "");
}

/** From a hidden field in base64url, or from a text field. */
export function postedPrefix({ form }: PostRequest): Uint8Array {
  return formBytes(form, "prefix") ?? form.bytes("prefix") ?? emptyBytes;
}

/** The prefix in the URL if it is within the preview's prefix, and otherwise the preview's prefix. */
export function prefixIn(request: PageRequest, preview: Preview): Uint8Array {
  const prefix = prefixOf(request.query);
  return toBinaryString(prefix).startsWith(scopeOf(preview)) ? prefix : fromBinaryString(scopeOf(preview));
}

/** Without `page`, the preview's first page. The keys of a deletion cannot be browsed, so that is its preview. */
export function previewHref(
  preview: Preview,
  page: "" | "/key" | "/value" | "/copy" | "/replace" | "/progress" = "",
  parameters: Parameters<typeof address>[1] = {},
): string {
  const [path, open] = [`/ui/restore/${preview.id}`, openParameter(preview)];
  if (page === "" && preview.origin.kind === "deletion") return address(`${path}/undelete`, { open });
  return address(path + page, { ...parameters, open });
}

export function seeOther(location: string): Answer {
  return { status: 303, headers: { ...pageHeaders, location } };
}

/** Turns the message of a service into a sentence. */
export function sentenceOf(message: string): string {
  return message
    .replace(/^[a-z]+ /, (word) => word[0]!.toUpperCase() + word.slice(1))
    .replace(/(?<![.?!])$/, ".");
}

/** The parent prefix of a key or prefix: "a/b/c" and "a/b/c/" both give "a/b/". */
export function parentOf(name: Uint8Array): Uint8Array {
  return name.subarray(0, name.subarray(0, -1).lastIndexOf("/".charCodeAt(0)) + 1);
}

/** Links to the choice of keys: for all that the preview covers, and for `prefix` if that is narrower. */
export function trailOf(preview: Preview, prefix: Uint8Array): NonNullable<PageContent["trail"]> {
  const scope = fromBinaryString(scopeOf(preview));
  return [scope, ...(prefix.length > scope.length ? [prefix] : [])].map((level) => ({
    text: level.length === 0 ? "All keys" : plainLine(level, 80),
    href: previewHref(preview, "", parameter("prefix", level)),
  }));
}

/** Describes the `source` of a preview or a restore. For a stored snapshot, that is its file name. */
export function sourceText(request: PageRequest, { source }: { readonly source: string }): string {
  return isSnapshotName(source) ? `the snapshot ${snapshotOrigin(request, source)}` : withBackupTimes(source);
}

/** Undefined if the cluster accepts restores. */
export function readOnlyText({ services }: PageRequest): string | undefined {
  return services.rights.readOnlyRefusalOf("keys") === undefined
    ? undefined
    : "This cluster is a read-only copy of another one. You can browse and compare restore points, but not restore them here.";
}
