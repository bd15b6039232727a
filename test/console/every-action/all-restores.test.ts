/** The actions on snapshots, backups and restores, under every disturbance. */
import { testRows } from "./driver";
import { backupRows } from "./rows/backups";
import { restoreRows } from "./rows/restore";
import { World } from "./world";

testRows(new World("single"), { ...backupRows, ...restoreRows });
