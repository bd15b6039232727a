/** The action that opens a point in time or a backup as a preview. */
import { toBinaryString } from "../../../base/bytes";
import { StoreError } from "../../../base/errors";
import { joinSentences } from "../../../base/text/sentences";
import { IdentityError } from "../../../service/restore/identities";
import type { Preview } from "../../../service/restore/preview";
import { Problem } from "../../../api/http/problem";
import { openPoint } from "../../../transport/http/restore-point";
import type { Action, PostRequest } from "../../page";
import { postedIdentities } from "../identity-field";
import { opened, pointContent } from "./choose";
import { forRoot, postedPrefix } from "./common";
import { latest, type Rejected } from "./from-backups";

export const openBackup: Action = {
  ...forRoot,
  path: "/backups/open",
  memory: "large",
  worksWithoutQuorum: true,
  async run(request) {
    const [from, point = "", name, series] = ["from", "point", "name", "series"].map(
      (field) => request.form.text(field)?.trim() || undefined,
    );
    const prefix = postedPrefix(request);
    try {
      if (name !== undefined) return opened(await openNamed(request, from ?? "", name), request);
      const wanted = {
        at: point,
        prefix: toBinaryString(prefix) || undefined,
        destination: from,
        series,
        identities: postedIdentities(request),
      };
      return opened(await openPoint(request, wanted), request);
    } catch (error) {
      if (!(error instanceof StoreError || error instanceof Problem)) throw error;
      const fix = error instanceof Problem ? error.details.fix : undefined;
      const rejected: Rejected = {
        value: name ?? point,
        series,
        problem: joinSentences(error.message, fix),
        isAboutIdentity: error instanceof IdentityError,
      };
      const source = name === undefined ? "point" : "backup";
      return { kind: "page", content: await pointContent(request, source, prefix, from, rejected) };
    }
  },
};

async function openNamed(request: PostRequest, from: string, name: string): Promise<Preview> {
  const { backups, previews } = request.services;
  const point = name.startsWith(latest) ? { series: name.slice(latest.length) } : { name };
  return previews.open(await backups.find(from, point, postedIdentities(request)), request.call);
}
