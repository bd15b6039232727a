/** `keelson restore --list` and `--confirm`, for completed restores of the whole store. */
import type { RestoreJson } from "../../rest/operations/restore";
import { confirm, type confirmFlags } from "../framework/confirm";
import { Failure } from "../framework/failure";
import type { ValuesOf } from "../framework/flag";
import type { Remote } from "../inspect/remote";
import { safe } from "../inspect/screen";
import { getBody, sendRequest } from "../rest-request";
import { printResult, printTable, timeOf } from "../result";

export const listCommandText = "keelson restore --list";

async function readRestores(remote: Remote): Promise<RestoreJson[]> {
  return (await getBody(remote, "/restores")).restores;
}

export async function findRestore(remote: Remote, id: string): Promise<RestoreJson> {
  const found = (await readRestores(remote)).find((one) => one.id === id);
  if (found === undefined) throw new Failure(1, `restore ${id} not found; see ${listCommandText}`);
  return found;
}

export async function listRestores(remote: Remote, writeOut: string): Promise<void> {
  const restores = await readRestores(remote);
  if (writeOut === "json" || restores.length === 0)
    return printResult({ writeOut }, { restores }, "No restores of the whole store.");
  printTable(
    [
      { head: "ID", cell: ({ id }) => safe(id) },
      { head: "RESTORED", cell: ({ restoredAt }) => timeOf(restoredAt) },
      { head: "PREVIOUS STATE", cell: ({ confirmed }) => (confirmed ? "Discarded" : "Retained") },
      { head: "SOURCE", cell: ({ source }) => safe(source) },
    ],
    restores,
    { isWhole: true },
  );
}

export async function discardPreviousState(
  remote: Remote,
  id: string,
  flags: ValuesOf<typeof confirmFlags> & { readonly writeOut: string },
): Promise<void> {
  const found = await findRestore(remote, id);
  const report = (restore: RestoreJson, text: string) =>
    printResult(flags, { ...restore, dryRun: flags.dryRun }, safe(text));
  const previous = `the previous state of restore ${id} (revision ${found.revisionBefore})`;
  if (found.confirmed) return report(found, `Already discarded ${previous}.`);
  if (flags.dryRun === true) return report(found, `Would discard ${previous}.`);
  await confirm(flags, safe(`Discard ${previous}? The restore can then no longer be undone.`));
  const { body } = await sendRequest(remote, {
    method: "POST",
    path: `/restores/${id}/confirm`,
    checkWith: listCommandText,
  });
  report(body!, `Discarded ${previous}. Members are deleting its files.`);
}
