import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { systemDisk } from "../storage/disk";
import { refuseOtherData } from "./other-data";

let directory: string;
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "keelson-other-data-"));
});
afterEach(() => rmSync(directory, { recursive: true }));

function put(...names: string[]): void {
  for (const name of names) {
    const path = join(directory, name);
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, "");
  }
}

function refusal(walDirectory?: string): string {
  try {
    const etcdDefaultDirectory = join(directory, "default.etcd");
    refuseOtherData(
      {
        dataDirectory: join(directory, "data"),
        walDirectory,
        etcdDefaultDirectory,
        name: "a",
        initialAdvertisePeerUrls: ["http://a:2380"],
      },
      systemDisk(),
    );
    return "begins";
  } catch (error) {
    return String(error);
  }
}

const segment = "0000000000000001-00000000000186a0.wal";

describe("a member without data", () => {
  test("bootstraps in an empty directory, or next to unrelated files", () => {
    expect(refusal()).toBe("begins");
    put("data/LOCK", "data/config", "data/name", "data/tombstone", "data/snapshot.db", "data/member");
    expect(refusal()).toBe("begins");
  });

  test("bootstraps next to empty etcd directories", () => {
    for (const name of ["snap", "wal"]) mkdirSync(join(directory, "data/member", name), { recursive: true });
    expect(refusal()).toBe("begins");
  });

  for (const [where, name] of [
    ["a database", "data/member/snap/db"],
    ["a log", `data/member/wal/${segment}`],
    ["a database in the default location", "default.etcd/member/snap/db"],
  ] as const) {
    test(`does not bootstrap next to ${where} of etcd`, () => {
      put(name);
      expect(refusal()).toContain("contains etcd data");
      expect(refusal()).toContain(join(directory, name.split("/")[0]!, "member"));
    });
  }

  test("does not bootstrap in etcd's --wal-dir", () => {
    put(`wal/${segment}`);
    expect(refusal()).toBe("begins");
    expect(refusal(join(directory, "wal"))).toContain("contains etcd data");
  });

  test("does not bootstrap next to its own database if the log is elsewhere", () => {
    put("data/state-1/state.db");
    expect(refusal()).toContain("start it with its previous --wal-dir");
    expect(refusal()).toMatch(/keelson snapshot restore .*data --data-dir NEW --name a .* http:..a:2380`/);
    expect(refusal("wal")).toEndWith("start it with --data-dir NEW --wal-dir NEW-WAL");
  });
});
