/** The action that starts the search for a deletion. */
import { Problem } from "../../../api/http/problem";
import { StoreError } from "../../../base/errors";
import { durationHint, parseDurationMs } from "../../../base/text/duration";
import { joinSentences } from "../../../base/text/sentences";
import { IdentityError } from "../../../service/restore/identities";
import { defaultSinceMs } from "../../../service/undelete/target";
import { wantedPointOf } from "../../../service/undelete/wanted-point";
import type { Action, Outcome } from "../../page";
import { postedIdentities } from "../identity-field";
import { forRoot, previewHref } from "./common";
import { deletionContent, type Failure } from "./deletion-form";
import { rememberSearch, type Search, searchIn } from "./deletion-search";

const sinceMsOf = ({ since }: Search): number =>
  since === undefined ? defaultSinceMs : (parseDurationMs(since) ?? 0);

function faultOf(search: Search): Failure | undefined {
  const { kind, name, apiPrefix, series } = search;
  if (name === undefined || (name === "" && kind !== "prefix"))
    return { field: "name", text: `Enter the ${kind} that was deleted.` };
  if (kind === "namespace" && !/^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$/.test(name))
    return {
      field: "name",
      text: 'A namespace has up to 63 lowercase letters, digits and "-". For a key or a prefix, change the type.',
    };
  if (kind !== "namespace" && apiPrefix !== undefined)
    return { field: "apiPrefix", text: "This applies only to a namespace. Leave it empty." };
  if (sinceMsOf(search) < 1_000) return { field: "since", text: `Enter ${durationHint}.` };
  if (series !== undefined && !/^[0-9a-f]{8}$/.test(series))
    return { field: "series", text: "Enter the 8 hexadecimal digits that the list of backups shows." };
  return undefined;
}

export const findDeletion: Action = {
  ...forRoot,
  path: "/restore/find",
  memory: "bulk",
  async run(request): Promise<Outcome> {
    const search = searchIn(request.form);
    const rejected = async (failure: Failure): Promise<Outcome> => ({
      kind: "page",
      content: await deletionContent(request, search, failure),
    });
    const fault = faultOf(search);
    if (fault !== undefined) return rejected(fault);
    const { kind, name, apiPrefix, at, from, series } = search;
    try {
      const wanted = {
        target: { kind, name: name!, apiPrefix },
        identities: postedIdentities(request),
        point:
          at === undefined ? undefined : await wantedPointOf(request, at, (from ?? series) === undefined),
        sinceMs: sinceMsOf(search),
        destination: from,
        series,
      };
      const preview = await request.services.undeletes.open(wanted, request.call);
      if (preview.unfinished !== undefined) return { kind: "done", to: previewHref(preview) };
      rememberSearch(preview, search);
      return { kind: "done", to: previewHref(preview, "/progress") };
    } catch (error) {
      // Of these steps, only the resolution of the point throws Problems.
      if (error instanceof Problem)
        return rejected({ field: "at", text: joinSentences(error.message, error.details.fix) });
      if (!(error instanceof StoreError)) throw error;
      return rejected({
        field: error instanceof IdentityError ? "identity" : undefined,
        text: error.message,
      });
    }
  },
};
