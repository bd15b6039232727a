/** Undoes the deletion of a namespace in real etcd, from a standby. */
import { expect, test } from "bun:test";
import { Stage } from "../../../compat/migration/support";
import { compactAll, startStandby, untilCaughtUp } from "../../../compat/standby/support";
import { untilArchived } from "../../../tools/backups";
import { startEtcd } from "../../../tools/server";
import { createBystanders, namespaceAccident, writeElsewhere } from "./accidents";
import { startCluster } from "./cluster";
import { startBackups, Undelete } from "./command";
import { customKind, definition } from "./manifests";

test("a namespace returns to etcd from a standby with the same UIDs, also after etcd has compacted it", async () => {
  await using stage = new Stage();
  const etcd = await stage.own(startEtcd());
  const kind = customKind("kept");
  const cluster = await startCluster(stage, etcd.url, { definitions: [definition(kind)] });
  const standby = await startStandby(stage, etcd.url);
  await untilCaughtUp(standby);
  const backups = await startBackups(standby.url);
  const bystanders = await createBystanders(cluster);
  const names = ["recent", "compacted", "archived"];
  const accidents = await Promise.all(names.map((name) => namespaceAccident(cluster, name, kind)));
  const [recent, compacted, archived] = accidents;
  await Promise.all(accidents.map((accident) => accident.happen()));
  await untilCaughtUp(standby);
  const undelete = new Undelete(stage, standby.url);
  expect((await undelete.list()).flatMap(({ namespace }) => namespace ?? []).sort()).toEqual(
    names.toSorted(),
  );
  const expectLaterWrites = await writeElsewhere(cluster, bystanders);
  const undo = async (accident = recent!) =>
    (await undelete.undo(accident, [...accident.target, `--into=${etcd.url}`])).source;

  expect(await undelete.refusal(recent!.target)).toContain("--into");
  expect(await undo(recent)).toStartWith("retained history");

  await compactAll(stage.client(etcd.url));
  await untilCaughtUp(standby);
  expect(await undo(compacted)).toStartWith("retained history");

  await untilArchived(standby.url);
  await compactAll(stage.client(standby.url));
  expect(await undo(archived)).toStartWith(backups);

  await cluster.expectBack(accidents.flatMap(({ objects }) => objects));
  await expectLaterWrites();
});
