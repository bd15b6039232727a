/** Preloaded into a server: adds the days in the file CLOCK_FILE to the wall clock of its main thread. */
import { readFileSync } from "node:fs";

const realNow = Date.now;
const readShiftMs = (): number => Number(readFileSync(process.env["CLOCK_FILE"]!, "utf8")) * 86_400_000;
let shiftMs = readShiftMs();
setInterval(() => (shiftMs = readShiftMs()), 20).unref();
Date.now = () => realNow() + shiftMs;
