/** @jsxImportSource #console */
/** Shows the messages of the backup service, which are written for logs and terminals, as sentences. */
import { formatTime } from "../../../base/text/time";
import { ProseParagraph } from "../../components/prose";
import type { Html } from "../../html";
import { plainText } from "../../words";

const path = /(?:[^\s(]*\/)?(\d{8}T\d{6}Z)-[\da-f]{8}-[\da-f]{6}/.source;
const mention = new RegExp(`(?:--[\\w-]+[ =]|(?:the )?(?:backup|manifest) )?${path}(\\.json|\\.db)?`, "g");
const file = new RegExp(`${path}\\.(?:json|db)`, "g");

/** The time at the start of a backup's name. */
export function backupTimeMs(name: string): number {
  return Date.parse(name.replace(/^(.{4})(..)(.{5})(..)(...).*/, "$1-$2-$3:$4:$5"));
}

/** Names each backup in `text` by its time, as the list of backups does. */
export function withBackupTimes(text: string): string {
  return text.replace(mention, (whole, stamp: string, extension: string | undefined) => {
    // Keep the name if it is a flag's argument, or if its date is invalid, as in a file that Keelson did not write.
    if (whole.startsWith("--") || Number.isNaN(backupTimeMs(stamp))) return whole;
    const time = formatTime(backupTimeMs(stamp));
    return `${extension === ".json" ? "the manifest of " : ""}the backup taken at ${time}`;
  });
}

export function BackupProblem({ text }: { readonly text: string }): Html {
  const sentences = withBackupTimes(text)
    .split(/; (?![^(]*\))/)
    // A clause that starts with a destination keeps its case.
    .map((clause) =>
      clause.replace(/^[a-z](?=[a-z]* )/, (first) => first.toUpperCase()).replace(/\.?$/, "."),
    );
  const files = [...new Set(text.match(file))];
  return (
    <>
      <ProseParagraph text={sentences.join(" ")} />
      {files.map((one) => (
        <p>
          File: <code>{plainText(one)}</code>
        </p>
      ))}
    </>
  );
}
