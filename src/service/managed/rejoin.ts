/** Managed mode repairs a member that is removed through etcd's API, instead of keeping it out. */
import { shellQuoted } from "../../base/text/shell-words";

/** `name` is undefined if it is not known. */
export function keepOutCommand(name: string | undefined): string {
  return `keelson managed remove ${name ? shellQuoted(name) : "NAME"}`;
}

export function rejoinText(name: string | undefined): string {
  return `${name || "the member"} rejoins whenever it is running and the cluster is below its intended size`;
}
