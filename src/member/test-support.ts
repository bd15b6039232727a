/** Helpers for the unit tests of this folder and its subfolders. */
import type { Member } from "./member";

/** The texts of the conditions that report a paused background job. */
export function pausedJobs({ conditions }: Pick<Member, "conditions">): string[] {
  return conditions.list().flatMap(({ text }) => (text.includes(" is paused: ") ? text : []));
}
