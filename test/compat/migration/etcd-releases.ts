/** The releases that live migrations are tested with. Importing this installs them, so only system tests may. */
import { isFullLevel } from "../../tools/level";
import type { startEtcd } from "../../tools/server";
import { etcdStarter, quickEtcd } from "./support";

/** CI has only the reference. */
export const etcdReleases: (readonly [release: string, start: typeof startEtcd])[] = [
  ...(isFullLevel ? (["3.4", "3.5", "3.6"] as const) : []).map(
    (release) => [release, etcdStarter(release)] as const,
  ),
  ["3.7", quickEtcd],
];
