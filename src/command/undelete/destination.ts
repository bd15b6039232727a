/** The cluster in which `keelson undelete` creates the keys. */
import type { UndeletePlanJson } from "../../rest/operations/undelete";
import type { UndeleteResult } from "../../service/undelete/report";
import { destinationTimeoutMs } from "../backup/common";
import { sendRequest } from "../rest-request";
import type { OpenPreview } from "../restore/open-preview";

export interface Destination {
  /** Predicts what {@link write} does now. `keysMax` limits the list of keys to create. */
  plan(keysMax: number): Promise<UndeletePlanJson>;
  /** Plans again, and creates the missing keys. `advice` tells the user how to finish an incomplete run. */
  write(advice: string): Promise<UndeleteResult>;
}

/** The cluster that has the preview. Its member plans and writes. */
export function ownCluster(open: OpenPreview): Destination {
  return {
    async plan(limit) {
      const { body } = await sendRequest<UndeletePlanJson>(open.remote, {
        method: "POST",
        path: `${open.path}/undelete`,
        body: { dryRun: true, limit },
        isReadOnly: true,
        client: open.client,
        timeoutMinMs: destinationTimeoutMs,
      });
      return body!;
    },
    write: (advice) =>
      open.run(
        "undelete",
        {},
        {
          what: "the undelete",
          ifIncomplete: `some keys may have been created; ${advice}`,
          checkWith: `--dry-run, or ${advice}`,
        },
      ),
  };
}
