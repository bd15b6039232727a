/** A message about the result of an action, shown on the page that follows it. */
import type { Html } from "./html";

export interface Notice {
  readonly tone: "ok" | "warn" | "bad";
  /** What happened, with the number first: "3 keys deleted at revision 812". */
  readonly text: string;
  /** Further details, such as the equivalent shell commands. */
  readonly body?: Html;
}
