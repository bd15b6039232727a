/** A restore of the whole store has an ID of 16 hex digits. A restore of keys has the ID of its job, which is longer. */
export const restoreIdPattern = "^[0-9a-f]{16}(-[0-9a-z]{1,16}-[0-9a-z]{1,16})?$";

export const isKeyRestoreId = (id: string): boolean => id.includes("-");
