/** Plants each mistake in a process of its own, and runs the random network of `src/consensus` there. */
import { expect, test } from "bun:test";
import { receiptMistakes } from "./planted-receipts";

const lastSeed = 1_000;

test.each(receiptMistakes.map(({ name, networkSeed }) => [name, networkSeed] as const))(
  "the random network catches the mistake %s",
  async (name, networkSeed) => {
    const script = `
      import { plant } from "./planted";
      plant(${JSON.stringify(name)});
      const { runSeed } = await import("../../src/consensus/test-support/random-network");
      try {
        runSeed(${networkSeed});
        for (let seed = 1; seed <= ${lastSeed}; seed++) runSeed(seed);
      } catch (error) {
        console.log(error.message);
      }`;
    await using child = Bun.spawn([process.execPath, "--eval", script], { cwd: import.meta.dir });
    expect(await new Response(child.stdout).text()).toMatch(/^(?:R\d+: |no progress after healing)/);
  },
);
