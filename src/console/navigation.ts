/** The navigation: menu entries, their tabs, and keyboard shortcuts. Users see only the pages that they may open. */
import type { IconName } from "../../web/icons";

/** The main page of each section is at /ui/NAME. Its keyboard shortcut is "g" followed by the letter. */
export const sections = {
  overview: { text: "Overview", letter: "o" },
  members: { text: "Members", letter: "m" },
  activity: { text: "Activity", letter: "a" },
  metrics: { text: "Metrics", letter: "t" },
  doctor: { text: "Doctor", letter: "f" },
  keys: { text: "Keys", letter: "k" },
  txn: { text: "Transaction", letter: "x" },
  watch: { text: "Watch", letter: "w" },
  leases: { text: "Leases", letter: "l" },
  locks: { text: "Locks", letter: "c" },
  space: { text: "Space", letter: "p" },
  backups: { text: "Backups", letter: "b" },
  snapshots: { text: "Snapshots", letter: "s" },
  moments: { text: "Moments", letter: "n" },
  restore: { text: "Restore", letter: "e" },
  protected: { text: "Protected prefixes", letter: "g" },
  rollbacks: { text: "Pending rollbacks", letter: "z" },
  users: { text: "Users", letter: "u" },
  roles: { text: "Roles", letter: "r" },
  audit: { text: "Audit log", letter: "d" },
  script: { text: "Command history", letter: "i" },
  help: { text: "Help", letter: "h" },
} as const;

/** Every page belongs to a section, which determines the highlighted menu entry and tab. */
export type Section = keyof typeof sections;

export const sectionNames = Object.keys(sections) as readonly Section[];

export interface Entry {
  readonly group: "Cluster" | "Data" | "Storage" | "Administration";
  readonly text: string;
  readonly icon: IconName;
  /** The entry links to the first of these that the user may open. Several of them are shown as tabs. */
  readonly tabs: readonly Section[];
  /** Sections that are opened by a button on the entry's page. */
  readonly buttons?: readonly Section[];
}

/** The menu in display order. Command history is in the status bar instead. */
export const entries: readonly Entry[] = [
  { group: "Cluster", text: "Overview", icon: "layout-dashboard", tabs: ["overview"] },
  { group: "Cluster", text: "Members", icon: "server", tabs: ["members"] },
  { group: "Cluster", text: "Activity", icon: "activity", tabs: ["activity"] },
  { group: "Cluster", text: "Metrics", icon: "chart-line", tabs: ["metrics"] },
  { group: "Cluster", text: "Doctor", icon: "stethoscope", tabs: ["doctor"] },
  { group: "Data", text: "Keys", icon: "key-round", tabs: ["keys"], buttons: ["txn"] },
  { group: "Data", text: "Watch", icon: "eye", tabs: ["watch"] },
  { group: "Data", text: "Leases", icon: "timer", tabs: ["leases", "locks"] },
  { group: "Storage", text: "Space", icon: "hard-drive", tabs: ["space"] },
  { group: "Storage", text: "Backups", icon: "archive", tabs: ["backups", "moments"] },
  { group: "Storage", text: "Snapshots", icon: "camera", tabs: ["snapshots"] },
  { group: "Storage", text: "Restore", icon: "archive-restore", tabs: ["restore"] },
  { group: "Storage", text: "Safeguards", icon: "shield-check", tabs: ["protected", "rollbacks"] },
  { group: "Administration", text: "Access", icon: "users", tabs: ["users", "roles", "audit"] },
  { group: "Administration", text: "Help", icon: "circle-help", tabs: ["help"] },
];

export function sectionHref(section: Section): string {
  return section === "overview" ? "/ui/" : `/ui/${section}`;
}

export function entryOf(section: Section): Entry | undefined {
  return entries.find(({ tabs, buttons }) => tabs.includes(section) || buttons?.includes(section));
}

type MayOpen = (href: string) => boolean;

export function permittedTabs({ tabs }: Entry, mayOpen: MayOpen): Section[] {
  return tabs.filter((tab) => mayOpen(sectionHref(tab)));
}

export interface Shortcut {
  readonly text: string;
  readonly letter: string;
  readonly href: string;
}

/** The shortcuts that the user may use. The letter of an entry's first tab leads to the same page as the entry. */
export function shortcutsOf(mayOpen: MayOpen): Shortcut[] {
  return sectionNames.flatMap((section) => {
    const tabs = entries.find((entry) => entry.tabs[0] === section)?.tabs ?? [section];
    const target = tabs.find((tab) => mayOpen(sectionHref(tab)));
    if (target === undefined) return [];
    const text = target === section ? sections[section].text : entryOf(section)!.text;
    return { text, letter: sections[section].letter, href: sectionHref(target) };
  });
}
