/** Starts that fail. A managed process continues after them, and replaces the data if the error is damage. */
import type { Database } from "bun:sqlite";
import { afterEach, expect, mock, spyOn, test } from "bun:test";
import { SimulatedDatabases } from "../../test/sim/databases";
import { World } from "../../test/sim/world";
import { newestLevel, UnknownLevelError } from "../base/feature-level";
import { settingChecksum } from "../base/row-sum";
import { DamagedStateError } from "../state/database/damage";
import { lineageKind } from "../state/lineage";
import { ClusterTable } from "../state/cluster-table";
import { RemovedMemberError } from "./data-directory";

afterEach(() => mock.restore());

test.each([
  ["a newer feature level", newestLevel - 1, UnknownLevelError],
  ["a known feature level", newestLevel, DamagedStateError],
])("a setting that cannot be decoded, in a database of %s", (_what, knownLevel, type) => {
  const world = new World();
  const member = world.start();
  world.clock.run(50);
  world.clock.settle(member.stop());
  const { name } = lineageKind;
  const { openDatabase } = SimulatedDatabases.prototype;
  spyOn(SimulatedDatabases.prototype, "openDatabase").mockImplementation(function (
    this: SimulatedDatabases,
    path,
  ) {
    const database = openDatabase.call(this, path);
    database.run("INSERT INTO settings (name, value, checksum) VALUES (?, ?, ?)", [
      name,
      "v2",
      settingChecksum(name, "v2"),
    ]);
    return database;
  });
  expect(() => world.open({ newestLevel: knownLevel })).toThrow(type);
});

test("the start of a removed member leaves no file open", () => {
  const world = new World();
  world.clock.settle(world.start().stop());
  spyOn(ClusterTable.prototype, "isRemoved").mockReturnValue(true);
  const databases = spyOn(SimulatedDatabases.prototype, "openDatabase");
  const open = world.disk.open.bind(world.disk);
  const openPaths: string[] = [];
  spyOn(world.disk, "open").mockImplementation((path, mode) => {
    const file = open(path, mode);
    const close = file.close.bind(file);
    openPaths.push(path);
    file.close = () => {
      openPaths.splice(openPaths.indexOf(path), 1);
      close();
    };
    return file;
  });
  expect(() => world.open()).toThrow(RemovedMemberError);
  expect(openPaths).toEqual([]);
  expect(() => (databases.mock.results[0]!.value as Database).run("SELECT 1")).toThrow(/closed/i);
});
