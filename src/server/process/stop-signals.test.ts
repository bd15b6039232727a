import { expect, test } from "bun:test";
import { join } from "node:path";

test("a signal received before a handler is registered is not lost", async () => {
  const program = `
    const { StopSignals } = await import(${JSON.stringify(join(import.meta.dir, "stop-signals"))});
    const signals = new StopSignals();
    const came = new Promise((resolve) => process.once("SIGTERM", resolve));
    process.kill(process.pid, "SIGTERM");
    await came;
    signals.handle((signal) => process.stdout.write(signal, () => process.exit(0)));
  `;
  const child = Bun.spawn([process.execPath, "-e", program], { stdout: "pipe", stderr: "inherit" });
  expect(await new Response(child.stdout).text()).toBe("SIGTERM");
  expect(await child.exited).toBe(0);
});
