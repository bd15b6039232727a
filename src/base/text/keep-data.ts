import { publicText } from "./public-text";

/**
 * Part of every advice that discards a member's data. A member that looks wrong may be the only one that is right, as
 * after the disks of the others were rolled back. `test/keep-data.test.ts` finds advice that lacks it.
 */
export const keepData = publicText`Before you delete any data, keep a copy, because it may contain writes that exist nowhere else`;
