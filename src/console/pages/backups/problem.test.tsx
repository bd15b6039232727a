/** @jsxImportSource #console */
import { expect, test } from "bun:test";
import { BackupProblem, withBackupTimes } from "./problem";

const name = "20270109T211500Z-0123abcd-00ff00";
const taken = "the backup taken at 2027-01-09 21:15:00 UTC";

test.each([
  [`/backups, ${name}`, `/backups, ${taken}`],
  [`backup ${name} not found in s3://b/p`, `${taken} not found in s3://b/p`],
  [`the manifest ${name}.json is missing`, `the manifest of ${taken} is missing`],
  [`pass --backup ${name}`, `pass --backup ${name}`],
  ["99999999T999999Z-0123abcd-00ff00.db", "99999999T999999Z-0123abcd-00ff00.db"],
])("a backup is named by its time: %s", (text, shown) => {
  expect(withBackupTimes(text)).toBe(shown);
});

test("a problem is shown as sentences, followed by its file", () => {
  const { text } = (
    <BackupProblem text={`s3://b/${name}.db is damaged (a; b); s3://b is full; take a new one`} />
  );
  expect(text.replaceAll(/(<[^>]*>)+/g, "|")).toBe(
    `|T${taken.slice(1)} is damaged (a; b). s3://b is full. Take a new one.|File: |s3://b/${name}.db|`,
  );
});
