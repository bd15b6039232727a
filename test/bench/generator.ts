/** `keelson bench` without the rest of the executable. */
import { benchCommand } from "../../src/command/bench/bench";
import { runProgram } from "../../src/command/framework/program";

process.exit(await runProgram("keelson bench", benchCommand, process.argv.slice(2)));
