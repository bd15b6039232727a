/** The action that opens a point in time or a backup as a preview. */
import { toBinaryString } from "../../../base/bytes";
import { StoreError } from "../../../base/errors";
import { joinSentences } from "../../../base/text/sentences";
import { IdentityError } from "../../../service/restore/identities";
import type { Preview } from "../../../service/restore/preview";
import { Problem } from "../../../api/http/problem";
import { openPoint } from "../../../transport/http/restore-point";
import type { Action, PostRequest } from "../../page";
import { fieldProblem } from "../../refusal";
import { postedIdentities } from "../identity-field";
import { inFormTerms } from "./advice";
import { opened, pointContent } from "./choose";
import { forRoot, postedPrefix } from "./common";
import { latest } from "./from-backups";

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
    const open = async (): Promise<Preview> => {
      if (name !== undefined) return openNamed(request, from ?? "", name);
      const scope = toBinaryString(prefix) || undefined;
      return openPoint(request, {
        at: point,
        prefix: scope,
        destination: from,
        series,
        identities: postedIdentities(request),
      });
    };
    try {
      return opened(await open(), request);
    } catch (error) {
      if (!(error instanceof StoreError || error instanceof Problem)) throw error;
      const fix = error instanceof Problem ? error.details.fix : undefined;
      const problem = inFormTerms(joinSentences(error.message, fix));
      if (!(error instanceof IdentityError))
        throw fieldProblem(name === undefined ? "point" : "name", problem);
      if (request.form.has("identity")) throw fieldProblem("identity", problem);
      // The request came from a button on a page without an identity field, so ask for the identity next.
      const asked = { value: name ?? point, series, problem };
      const source = name === undefined ? "point" : "backup";
      return { kind: "page", content: await pointContent(request, source, prefix, from, asked) };
    }
  },
};

async function openNamed(request: PostRequest, from: string, name: string): Promise<Preview> {
  const { backups, previews } = request.services;
  const point = name.startsWith(latest) ? { series: name.slice(latest.length) } : { name };
  return previews.open(await backups.find(from, point, postedIdentities(request)), request.call);
}
