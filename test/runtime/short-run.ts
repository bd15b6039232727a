import { runtimeSettings } from "../../src/server/process/runtime-settings";

/** Variables for the runtime that save CPU time in processes which run much code, but little of it for long. */
export const shortRunSettings: Readonly<Record<string, string>> = {
  // At the default of 64,000, the top tier of the JIT compiler takes more time than its code saves.
  BUN_JSC_thresholdForFTLOptimizeAfterWarmUp: "1000000",
  // Freed memory is kept as long as in a server.
  ...Object.fromEntries(Object.entries(runtimeSettings).filter(([name]) => name.startsWith("MIMALLOC_"))),
};
