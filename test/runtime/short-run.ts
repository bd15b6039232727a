import { runtimeSettings } from "../../src/server/process/runtime-settings";

/** Runtime settings that reduce CPU time in test processes, which load a lot of code but have few hot loops. */
export const shortRunSettings: Readonly<Record<string, string>> = {
  // Delay top-tier JIT compilation (default 64,000), which costs more than it saves in short runs.
  BUN_JSC_thresholdForFTLOptimizeAfterWarmUp: "1000000",
  // Return freed memory to the OS after the same delay as the server does.
  ...Object.fromEntries(Object.entries(runtimeSettings).filter(([name]) => name.startsWith("MIMALLOC_"))),
};
