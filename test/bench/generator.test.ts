import { expect, test } from "bun:test";
import { readdirSync, readFileSync } from "node:fs";
import { getPriority } from "node:os";
import { join } from "node:path";
import { startKeelson } from "../tools/server";
import { untilAnswered } from "../tools/until";

test.if(process.platform === "linux")(
  "the generator's compiler threads have a lower priority than its requests",
  async () => {
    const server = await startKeelson();
    const argv = `put --clients 1 --rate 200 --duration 1m --json --endpoints ${server.url}`.split(" ");
    const generator = Bun.spawn([process.execPath, join(import.meta.dir, "generator.ts"), ...argv]);
    const threads = `/proc/${generator.pid}/task`;
    const givesWay = (thread: string) =>
      readFileSync(`${threads}/${thread}/comm`, "utf8") === "JITWorker\n" &&
      getPriority(Number(thread)) >= 10;
    try {
      await untilAnswered("a compiler thread gives way", async () => readdirSync(threads).some(givesWay));
      expect(getPriority(generator.pid)).toBe(getPriority());
    } finally {
      generator.kill("SIGKILL");
      await server.kill();
    }
  },
);
