/** The programs that check the Compose project and the alert rules. */
import { join } from "node:path";
import { cachedTool, condaTool, unpackDebianPackages } from "./install";

export const composeTool = condaTool("docker-compose", "docker-compose", "5.5.1");

/** Installing the package would start a Prometheus service, and conda-forge's package lacks this program. */
export const promtoolTool = cachedTool(
  "promtool",
  "unpacked from Debian's package prometheus; version not pinned",
  "promtool",
  (folder) => join(unpackDebianPackages(["prometheus"], folder), "usr/bin/promtool"),
);
