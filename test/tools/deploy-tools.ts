/** The programs that check the Compose project and the alert rules. */
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { asRoot, cachedTool, condaTool, runToEnd } from "./install";

export const composeTool = condaTool("docker-compose", "docker-compose", "5.5.1");

/** Installing the package would start a Prometheus service, and conda-forge's package lacks this program. */
export const promtoolTool = cachedTool(
  "promtool",
  "unpacked from Debian's package prometheus; version not pinned",
  "promtool",
  (folder) => {
    runToEnd([...asRoot(), "apt-get", "-qq", "update"]);
    runToEnd(["apt-get", "-qq", "download", "prometheus"], { cwd: folder });
    runToEnd(["dpkg-deb", "--extract", readdirSync(folder)[0]!, "files"], { cwd: folder });
    return join(folder, "files/usr/bin/promtool");
  },
);
