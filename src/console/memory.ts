/** How much memory the requests of the console reserve. */
import { bytesNeeded, mediumRequestBytes, parsedBodyFactor } from "../api/memory-needs";
import type { Action, Page } from "./page";
import type { Query } from "./query";

/** Any request may end in a whole document, with the menu and the status bar. */
const documentBytes = mediumRequestBytes;

export function pageMemoryBytes({ memory }: Page, query: Query): number {
  return Math.max(documentBytes, bytesNeeded(memory, query));
}

export function actionMemoryBytes({ memory }: Action, formBytes: number): number {
  return Math.max(documentBytes, bytesNeeded(memory, formBytes), parsedBodyFactor * formBytes);
}
