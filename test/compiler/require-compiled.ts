/** Preloaded into `bun test --aot`, which passes even if it has interpreted a module. */
import { afterAll } from "bun:test";
import { interpretedCount } from "./interpreted";

afterAll(() => {
  const count = interpretedCount();
  if (count > 0) throw new Error(`${count} functions or modules were not compiled ahead of time`);
});
