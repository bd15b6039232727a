/** How much memory the requests of the console reserve. */
import { bytesNeeded, mediumRequestBytes, parsedBodyFactor } from "../api/memory-needs";
import type { Action, Page } from "./page";
import type { Query } from "./query";

/** Any request may end in a whole document, with the menu and the status bar. */
const documentBytes = mediumRequestBytes;

/** `keptBytes` is the size of the stored step or rejected form that the page shows (see `forms/results.ts`). */
export function pageMemoryBytes({ memory }: Page, query: Query, keptBytes = 0): number {
  return Math.max(documentBytes, bytesNeeded(memory, query), parsedBodyFactor * keptBytes);
}

export function actionMemoryBytes({ memory }: Pick<Action, "memory">, formBytes: number): number {
  return Math.max(documentBytes, bytesNeeded(memory, formBytes), parsedBodyFactor * formBytes);
}
