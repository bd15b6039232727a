/** Lets `keelson --check` find the backups beside which a single member refuses to start. */
import { readdirSync } from "node:fs";
import { attempt } from "../../base/attempt";
import { systemClock } from "../../base/system";
import type { ServerOptions } from "../../config/server-options";
import { openApplyFile } from "../../service/setup/setup-file";
import { emptyStartCheck } from "./empty-start";
import { guardedDestinations } from "./open";

/** Undefined for a member with peers, whose start depends on whether any of them has data. */
export async function refusalOfEmptyStart(options: ServerOptions): Promise<string | undefined> {
  const { managed, initialCluster, joinEndpoints, restoreFrom, dataDirectory } = options;
  const isAlone = managed === undefined && initialCluster.length === 1 && joinEndpoints.length === 0;
  const hasData = attempt(() => readdirSync(dataDirectory))?.some((name) =>
    /^(?:state-\d+|member)$/.test(name),
  );
  if (!isAlone || hasData === true || restoreFrom !== undefined) return undefined;
  // The check of the files reports an invalid one.
  const setup = attempt(() => openApplyFile(options, process.env));
  const obstacle = await emptyStartCheck(guardedDestinations(options, setup), options, systemClock)();
  return obstacle?.cause === "has-backups" ? obstacle.message : undefined;
}
