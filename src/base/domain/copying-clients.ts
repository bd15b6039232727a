/** The user agents of Keelson's own clients that discard the snapshots that they download, which are therefore no backups. */
export const copyingClients = { standby: "keelson-standby", migration: "keelson-migrate" } as const;

export function discardsSnapshots(userAgent: string | undefined): boolean {
  return Object.values<string | undefined>(copyingClients).includes(userAgent);
}
