/** `lease list --detail` and `lock --list`. Both use Keelson's REST API, which lists only what the user may read. */
import { countOf, secondsText } from "../../base/text/format";
import type { LockListJson } from "../../rest/operations/lock-list";
import { complain } from "../framework/output";
import { bytesIn } from "../json-bytes";
import { getJson } from "./rest";
import type { Session } from "./session";
import type { WithQuery } from "../rest-operations";

const pageLeases = 1000;

export async function leaseDetails(session: Session): Promise<void> {
  const { line } = session;
  session.requireFormat("simple", "table", "json");
  const query = new URLSearchParams({ limit: String(Number(line.number("limit")) || pageLeases) });
  if (line.text("find") !== "") query.set("search", line.text("find"));
  if (line.text("sort") !== "") query.set("sort", line.text("sort"));
  if (line.isOn("descending")) query.set("order", "desc");
  // One request only: the order changes while leases are renewed, so pages could skip or repeat leases.
  const list = await getJson(session, `/leases?${query}`, "lease list");
  const rows = list.leases.map(({ id, remaining, grantedTtl, keys, moreKeys }) => [
    id,
    secondsText(Number(remaining)),
    secondsText(Number(grantedTtl)),
    `${countOf(keys.length)}${moreKeys ? "+" : ""}`,
    keys[0] === undefined ? "" : session.bytes(bytesIn(keys[0], "key")),
  ]);
  session.show({ json: list, table: { titles: ["id", "expires in", "ttl", "keys", "first key"], rows } });
  if (list.more)
    complain(
      `Showing ${countOf(rows.length)} of ${countOf(BigInt(list.count))} leases; use --find or --sort to see others`,
    );
}

export async function listLocks(session: Session): Promise<void> {
  session.exactly(0, "lock --list does not accept arguments");
  session.requireFormat("simple", "table", "json");
  const locks: LockListJson["locks"] = [];
  for (let path: WithQuery<"/locks"> | undefined = "/locks"; path !== undefined;) {
    const page: LockListJson = await getJson(session, path, "--list");
    locks.push(...page.locks);
    path = page.cursor === undefined ? undefined : `/locks?cursor=${page.cursor}`;
  }
  const rows = locks.map((lock) => [
    session.bytes(bytesIn(lock, "name")),
    lock.kind,
    lock.holder.lease,
    lock.holder.fencingRevision,
    countOf(BigInt(lock.waitingCount)),
    session.bytes(bytesIn(lock.holder, "proposal")),
  ]);
  session.show({
    json: { locks },
    table: { titles: ["name", "kind", "lease", "fencing revision", "waiting", "proposal"], rows },
  });
}
