/** `npm run deploy-test`: the full scenario of the Helm chart. `README.md` has the options. */
import { resolve } from "node:path";
import { parseArgs } from "node:util";
import { buildExecutable } from "../tools/executable";
import { installTools, runSteps } from "./chart/steps";
import { isIsolated, runIsolated } from "./containers/isolation";

const { values } = parseArgs({ options: { "next-binary": { type: "string" }, only: { type: "string" } } });

if (isIsolated) {
  const { "next-binary": nextBinary, only } = values;
  await runSteps({
    isFull: true,
    nextBinary: nextBinary && resolve(nextBinary),
    only: only === undefined ? undefined : new RegExp(only),
  });
  process.exit(0);
}
installTools();
process.env["KEELSON_BINARY"] ||= buildExecutable();
process.exit(await runIsolated([process.execPath, import.meta.path, ...process.argv.slice(2)]));
