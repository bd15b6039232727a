import { afterAll, expect, test } from "bun:test";
import { chmodSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { systemDisk } from "../../storage/disk";
import { KeyRing } from "../../storage/encryption/key-ring";
import { writeRingFile } from "../../storage/encryption/ring-file";
import { keyFileRisks, leftoverRisks } from "./encryption-risks";

const root = mkdtempSync(join(tmpdir(), "keelson-risks-"));
afterAll(() => rmSync(root, { recursive: true }));
const dataDirectory = join(root, "data");
mkdirSync(dataDirectory);

function risksOf(path: string, isContainer = false): string {
  const encryption = {
    key: { kind: "file", flag: "--flag", value: path },
    rotationPeriodMs: 1,
    pollIntervalMs: 1,
  } as const;
  const risks = keyFileRisks(
    { dataDirectory, encryption, restoreIdentityFile: join(root, "missing") },
    isContainer,
  );
  return risks.map(({ risk }) => risk).join();
}

test("a key file must not be accessible to other users or stored with the data", () => {
  const [outside, inside, link] = [join(root, "key"), join(dataDirectory, "key"), join(root, "link")];
  for (const path of [outside, inside]) writeFileSync(path, "", { mode: 0o600 });
  const reported = [0o600, 0o640, 0o440, 0o644, 0o660].filter((mode) => {
    chmodSync(outside, mode);
    return risksOf(outside).includes(`(mode ${mode.toString(8)})`);
  });
  expect(reported).toEqual([0o644, 0o660]);
  expect(risksOf(outside, true)).toBe("");
  symlinkSync(inside, link);
  expect(risksOf(link, true)).toContain("is in the data directory");
});

test("folders with earlier data are listed, with the master key that they need", async () => {
  const walDirectory = join(root, "wal");
  for (const name of [
    "data/member.etcd-1",
    "data/previous-1",
    "data/set-aside-2",
    "data/state-1",
    "wal/set-aside-2",
  ])
    mkdirSync(join(root, name), { recursive: true });
  // A takeover leaves this file in the place of etcd's folder.
  writeFileSync(join(dataDirectory, "member"), "");
  const ring = { wrapped: { keyId: "abc", ciphertext: new Uint8Array(1) }, sealedContent: new Uint8Array(1) };
  await writeRingFile(join(dataDirectory, "previous-1"), systemDisk(), ring);
  const unwrapped = await KeyRing.open({ directory: join(dataDirectory, "set-aside-2"), disk: systemDisk() });
  await unwrapped.add([new Uint8Array(32).fill(1)]);
  const risks = await leftoverRisks({ dataDirectory, walDirectory });
  expect(
    risks.map(({ risk }) => risk.slice(root.length).replace(/ contains.*\. This data/, "")).sort(),
  ).toEqual([
    "/data/member.etcd-1 may be unencrypted.",
    "/data/previous-1 requires master key abc and may be partly unencrypted.",
    "/data/set-aside-2 may be unencrypted.",
    "/wal/set-aside-2 may be unencrypted.",
  ]);
});
