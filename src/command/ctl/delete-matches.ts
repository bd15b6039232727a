/** `del --find` and `del --dry-run`: lists the keys first, and deletes only those that have not changed since. */
import { plural } from "../../base/text/format";
import { pagesOf } from "../../client/pages";
import type { Write } from "../../service/kv/batches";
import { withProgress } from "../framework/progress";
import { RemoteStore } from "../remote-store";
import { badArguments } from "./failure";
import { deleteRequest, notBoth } from "./keys";
import { matcherOf } from "./search";
import type { Session } from "./session";
import { applyAll, checkProtection, confirmWrites, showDryRun } from "./steps";

export async function deleteMatches(session: Session): Promise<void> {
  const { line } = session;
  session.requireFormat("simple", "json");
  const matches = matcherOf(line);
  if (matches !== undefined && !line.isOn("prefix")) throw badArguments("--find requires --prefix");
  if (matches !== undefined && line.isOn("prev-kv")) throw notBoth("find", "prev-kv");
  // `--range` skips the safety delay before a range delete, which is not needed here because of the preview.
  line.set("range", "true");
  const { key: start = Buffer.alloc(0), rangeEnd = Buffer.alloc(0) } = await deleteRequest(line);
  const range = { key: start, rangeEnd, keysOnly: !line.isOn("values") };
  const writes: Write[] = [];
  await withProgress(async (report) => {
    let [read, total] = [0, 0];
    for await (const { kvs, count } of pagesOf(await session.client(), range, session.limited)) {
      for (const { key, modRevision } of kvs.filter(matches ?? (() => true)))
        writes.push({ key: Buffer.from(key), value: undefined, base: modRevision });
      report((read += kvs.length), (total ||= Number(count)));
    }
  });
  if (line.isOn("dry-run")) return showDryRun(session, writes);
  if (writes.length > 0) {
    await checkProtection(session, { key: start, rangeEnd }, writes);
    await confirmWrites(session, writes, `Delete ${plural(writes.length, "key")}?`);
  }
  await applyAll(new RemoteStore(session), writes, {
    total: writes.length,
    verb: "deleted",
    ignoresObjects: true,
  });
  session.show({ json: { deleted: writes.length }, simple: () => [String(writes.length)] });
}
