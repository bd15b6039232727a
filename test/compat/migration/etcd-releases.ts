/** The etcd releases for the tests of live migrations. Only system tests may import this file, because it installs them. */
import { isFullLevel } from "../../tools/level";
import type { startEtcd } from "../../tools/server";
import { etcdStarter, quickEtcd } from "./support";

/** CI uses only etcd 3.7. The full level adds the older releases. */
export const etcdReleases: (readonly [release: string, start: typeof startEtcd])[] = [
  ...(isFullLevel ? (["3.4", "3.5", "3.6"] as const) : []).map(
    (release) => [release, etcdStarter(release)] as const,
  ),
  ["3.7", quickEtcd],
];
