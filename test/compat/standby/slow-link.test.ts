/** A busy and nearly full etcd behind a slow link, beside a control that takes the same writes without a standby. */
import { expect, test } from "bun:test";
import { untilCondition } from "../../tools/conditions";
import { until } from "../../tools/until";
import { etcdReleases } from "../migration/etcd-releases";
import { enableAuth, Stage } from "../migration/support";
import {
  fill,
  fourMbitPerSecond,
  mebibyte,
  snapshotsRequested,
  sourceFlags,
  SourceLink,
  Writer,
} from "./slow-source";
import {
  addReader,
  expectInSync,
  patienceMs,
  root,
  rootFlags,
  rootHeaders,
  startStandby,
  tokenHeaders,
  untilCaughtUp,
  untilWithdrawn,
} from "./support";

/** Large enough that a few values of 1 MB do not use up the allowance of a download over the fast link. */
const quotaBytes = 128 * mebibyte;

// Most of the time is spent waiting for the pace of snapshots, so the releases run at the same time.
test.concurrent.each(etcdReleases.filter(([release]) => ["3.4", "3.7"].includes(release)))(
  "the source refuses no write because of a standby behind a slow link: etcd %s",
  async (_release, startEtcd) => {
    await using stage = new Stage();
    const startBusy = async () => {
      const etcd = await stage.own(startEtcd({ flags: sourceFlags(quotaBytes) }));
      const client = stage.client(etcd.url, root);
      await addReader(client, "eve");
      await enableAuth(client, root.password);
      await fill(client, 0.7 * quotaBytes);
      return { etcd, client, writer: stage.use(new Writer(client)) };
    };
    const [source, control] = await Promise.all([startBusy(), startBusy()]);
    const link = await SourceLink.open(stage, source.etcd.url, fourMbitPerSecond);
    const standby = await startStandby(stage, link.url, rootFlags());
    const copy = stage.client(standby.url, root);
    /** After its trial, a download is abandoned, or requested again with a later deadline. */
    const untilDownloadIsJudged = async (): Promise<void> => {
      const [logged, requested] = [standby.log().length, await snapshotsRequested(source.etcd)];
      const isJudged = async () =>
        standby.log().includes("abandoned to protect the source", logged) ||
        source.writer.refusals.length > 0 ||
        (await Bun.sleep(500).then(() => snapshotsRequested(source.etcd))) >= requested + 2;
      await until("a download is judged", isJudged, 3 * patienceMs);
      expect(source.writer.refusals).toEqual([]);
    };

    // The first copy does not fit through the link.
    await untilDownloadIsJudged();
    await untilCondition(standby.url, "standby", "abandoned to protect the source", tokenHeaders(standby));
    link.limit(Infinity);
    await untilCaughtUp(standby, 2 * patienceMs);
    link.limit(fourMbitPerSecond);
    for (let round = 0; round < 5; round++) await untilCaughtUp(standby);

    // The outage is longer than the source's history, so it leaves a gap.
    link.cut();
    await untilCondition(standby.url, "standby", "behind its source", rootHeaders, patienceMs);
    link.limit(fourMbitPerSecond);
    await untilDownloadIsJudged();

    await source.client.call("userDelete", { name: "eve" });
    await control.client.call("userDelete", { name: "eve" });
    await untilWithdrawn(copy, "eve");

    link.limit(Infinity);
    await untilCaughtUp(standby, 5 * patienceMs);
    await Promise.all([source, control].map(({ writer }) => writer[Symbol.asyncDispose]()));
    await expectInSync(standby, copy, source.client);
    expect(control.writer.outcomes.length).toBeGreaterThan(500);
    expect([source.writer.refusals, control.writer.refusals]).toEqual([[], []]);
    expect((await source.client.call("alarm", {})).alarms).toEqual([]);
  },
);
