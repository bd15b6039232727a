/** @jsxImportSource #console */
/** The result of replacing the whole store. */
import { plural } from "../../../base/text/format";
import type { Restored } from "../../../service/restore/restores";
import { previousStateText } from "../../../service/restore/wording";
import { NoticeBox } from "../../components/boxes";
import type { Html } from "../../html";
import type { PageRequest } from "../../page";
import { PreviousState } from "./previous-state";

/** The page must contain `UndoForm`. The parameter `seen` is the revision that the preview showed. */
export function Replaced({ request, of }: { readonly request: PageRequest; readonly of: Restored }): Html {
  const all = request.services.restores.list();
  const restore = all.find(({ id }) => id === of.restore);
  if (restore && all.some(({ source }) => source === previousStateText(restore.done.revisionBefore)))
    return <NoticeBox tone="muted" title="This restore was later undone" role="status" />;
  const isUndo = all.some(({ done }) => restore?.source === previousStateText(done.revisionBefore));
  const unseen = Number(restore?.done.revisionBefore) - Number(request.query.text("seen"));
  const isUndoable = restore !== undefined && !restore.confirmed;
  return (
    <NoticeBox
      tone={unseen > 0 ? "warn" : "ok"}
      title={isUndo ? "The restore was undone" : "The whole store was restored"}
      role="status"
    >
      {unseen > 0 && (
        <p>
          {`This also replaced ${plural(unseen, "revision")} written after the preview.`}
          {isUndoable && " Undoing the restore recovers those writes."}
        </p>
      )}
      {isUndoable && <PreviousState request={request} of={restore} />}
    </NoticeBox>
  );
}
