/** The lists of all pages and actions about keys. */
import type { Action, Page } from "../../page";
import { deleteKeyPage, deleteKeys, deleteKeysPage } from "./delete";
import { editKey, newKey, reviseValue } from "./edit";
import { previewValue } from "./review";
import { saveValue } from "./save";
import { exportKeys } from "./export";
import { importKeysPage, previewImport } from "./import";
import { cancelJob, jobPage } from "../job";
import { keyHistory, restoreKey } from "./history";
import { keyPage, keyValue } from "./key";
import { keys, selectedKeysPage } from "./keys";
import { comparePage, previewUndo } from "./compare";
import { copyActions, copyPages } from "./copy";
import { stampPage } from "./following";
import { leaseActions, leasePages } from "./leases";
import { locksPage } from "./locks";
import { paletteResults } from "./palette";
import { txnActions, txnPage } from "./txn";
import { watchPage } from "./watch";
import { writeKeys } from "./write";

export const keyPages: readonly Page[] = [
  keys,
  keyPage,
  keyValue,
  editKey,
  newKey,
  keyHistory,
  restoreKey,
  deleteKeysPage,
  deleteKeyPage,
  exportKeys,
  importKeysPage,
  ...copyPages,
  selectedKeysPage,
  stampPage,
  comparePage,
  watchPage,
  ...leasePages,
  locksPage,
  txnPage,
  paletteResults,
  jobPage,
];

export const keyActions: readonly Action[] = [
  previewValue,
  reviseValue,
  saveValue,
  deleteKeys,
  previewImport,
  ...copyActions,
  previewUndo,
  ...leaseActions,
  ...txnActions,
  writeKeys,
  cancelJob,
];
