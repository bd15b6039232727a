/** `bun compile-program.ts ENTRY OUTFILE aot|jit`. The compiler has its own process, so that its memory is freed afterwards. */
import { compile, type Compiler } from "../../src/release/compile";

const [entry, outfile, compiler] = process.argv.slice(2) as [string, string, Compiler];
await compile({ entry, outfile, compiler });
