/** The pages and actions of restores. */
import type { Action, Page } from "../../page";
import { browsePage } from "./browse";
import { choosePage, closeSnapshot, openSnapshot, uploadSnapshot } from "./choose";
import { copyKeys, copyPage, snapshotKeyPage, snapshotValue } from "./copy";
import { openBackup } from "./open-backup";
import { discardPage, discardState } from "./previous-state";
import { cancelWork, progressPage } from "./progress";
import { replacePage, replaceStore, replaceStoreCommand } from "./replace";

export const restorePages: readonly Page[] = [
  choosePage,
  progressPage,
  browsePage,
  snapshotKeyPage,
  snapshotValue,
  copyPage,
  replacePage,
  discardPage,
];
export const restoreActions: readonly Action[] = [
  openBackup,
  openSnapshot,
  uploadSnapshot,
  closeSnapshot,
  cancelWork,
  copyKeys,
  replaceStore,
  replaceStoreCommand,
  discardState,
];
