/** Provides a program that uses etcd's Go client with a token file. */
import { hash } from "node:crypto";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { cachedTool, runToEnd } from "./install";

const module = join(import.meta.dir, "etcd");
const inputs = ["token-client/main.go", "go.mod"].map((name) => readFileSync(join(module, name), "utf8"));

/** It is built in etcd's module and with the same options, so Go reuses what it compiled for etcdctl. */
export const tokenClientTool = cachedTool(
  "a Go client with a token file",
  "built with go",
  `token-client-${hash("sha256", inputs.join("\0")).slice(0, 12)}`,
  (folder) => {
    const program = join(folder, "token-client");
    runToEnd(["go", "build", "-trimpath", "-o", program, "./token-client"], {
      cwd: module,
      env: { CGO_ENABLED: "0" },
    });
    return program;
  },
);
