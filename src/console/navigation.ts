/** The navigation menu. Users see only the entries for pages that they may open. */
import type { IconName } from "../../web/icons";

interface Entry {
  /** The page is at /ui/ followed by this name. */
  readonly section: string;
  readonly group: string;
  readonly text: string;
  readonly icon: IconName;
  /** The keyboard shortcut is "g" followed by this letter. */
  readonly letter: string;
}

/** The menu entries in display order. The entries of a group are listed together under the group's name. */
export const entries = [
  { group: "Cluster", section: "overview", text: "Overview", icon: "layout-dashboard", letter: "o" },
  { group: "Cluster", section: "members", text: "Members", icon: "server", letter: "m" },
  { group: "Cluster", section: "activity", text: "Activity", icon: "activity", letter: "a" },
  { group: "Cluster", section: "metrics", text: "Metrics", icon: "chart-line", letter: "t" },
  { group: "Data", section: "keys", text: "Keys", icon: "key-round", letter: "k" },
  { group: "Data", section: "watch", text: "Watch", icon: "eye", letter: "w" },
  { group: "Data", section: "leases", text: "Leases", icon: "timer", letter: "l" },
  { group: "Data", section: "locks", text: "Locks", icon: "lock", letter: "c" },
  { group: "Data", section: "txn", text: "Transaction", icon: "split", letter: "x" },
  { group: "Data", section: "moments", text: "Moments", icon: "bookmark", letter: "n" },
  { group: "Storage", section: "space", text: "Space", icon: "hard-drive", letter: "p" },
  { group: "Storage", section: "snapshots", text: "Snapshots", icon: "archive", letter: "s" },
  { group: "Storage", section: "backups", text: "Backups", icon: "calendar-clock", letter: "b" },
  { group: "Storage", section: "restore", text: "Restore", icon: "archive-restore", letter: "e" },
  { group: "Access", section: "users", text: "Users", icon: "users", letter: "u" },
  { group: "Access", section: "roles", text: "Roles", icon: "shield-check", letter: "r" },
  { group: "Access", section: "audit", text: "Audit", icon: "scroll-text", letter: "d" },
  { group: "foot", section: "script", text: "My clicks as a script", icon: "file-terminal", letter: "i" },
  { group: "foot", section: "help", text: "Help", icon: "circle-help", letter: "h" },
] as const satisfies readonly Entry[];

/** The menu entry that a page highlights. */
export type Section = (typeof entries)[number]["section"];

export function sectionHref(section: Section): string {
  return section === "overview" ? "/ui/" : `/ui/${section}`;
}
