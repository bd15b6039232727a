/** The operations that do not send or return JSON, through clients from the generators that the manual names. */
import { beforeAll, expect, test } from "bun:test";
import { execFile } from "node:child_process";
import { readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { writeDocument } from "../../src/rest/openapi";
import { operations } from "../../src/rest/operations/all";
import { compileTypeScript, pythonLibrariesTool, typeScriptLibrariesTool } from "../tools/client-libraries";
import { ensureDebianProgram } from "../tools/install";
import { manualBlock } from "../tools/manual";
import { scratchDir, startKeelson } from "../tools/server";

const cwd = scratchDir("generated-clients");
const scriptOf = (name: string): string =>
  readFileSync(join(import.meta.dir, "generated-clients", name), "utf8");

beforeAll(async () => {
  for (const program of ["javac", "pip3"] as const) ensureDebianProgram(program);
  writeFileSync(join(cwd, "openapi.json"), await writeDocument(operations));
  symlinkSync(join(typeScriptLibrariesTool.ensure(), "node_modules"), join(cwd, "node_modules"));
});

/** Runs a shell script with the URL of an empty member in `$url`, and returns the last line of its output. */
async function lastLineOf(script: string): Promise<string | undefined> {
  const python = pythonLibrariesTool.ensure();
  const server = await startKeelson();
  const PATH = `${python}/bin:${process.env["PATH"]}`;
  const env = { ...process.env, url: server.url, PYTHONPATH: python, PATH };
  try {
    const { stdout } = await promisify(execFile)("bash", ["-ec", script], { cwd, env });
    return stdout.trimEnd().split("\n").at(-1);
  } finally {
    await server.stop(3_000);
  }
}

test("the scripts of this test call every operation that does not use JSON", () => {
  const raw = operations.filter(
    ({ body, answers }) =>
      body?.kind === "raw" ||
      Object.values(answers).some(({ content = [] }) => content.some(({ kind }) => kind === "raw")),
  );
  for (const { id, method, path } of raw) {
    const name = id.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
    expect(scriptOf("openapi-python-client.py")).toContain(`${name.replace("64", "_64")}.sync(`);
    expect(scriptOf("openapi-generator.py")).toContain(`.${name}(`);
    expect(scriptOf("openapi-fetch.mts.txt")).toContain(`.${method}("/api/v1${path}"`);
  }
});

test.each(["openapi-python-client", "openapi-generator"])(
  "a client from %s handles values, exports and snapshots with its defaults",
  async (generator) => {
    writeFileSync(join(cwd, "calls.py"), scriptOf(`${generator}.py`));
    expect(await lastLineOf(`${manualBlock(`generate: ${generator}`)}python3 calls.py $url`)).toBe("done");
  },
);

test("openapi-fetch handles values, exports and snapshots with the manual's options", async () => {
  const client = manualBlock("generated: openapi-fetch")
    .replace('"https://db-1:2379"', "process.env.url")
    .replace(/^ *headers: .*\n/m, "");
  writeFileSync(join(cwd, "calls.mts"), client + scriptOf("openapi-fetch.mts.txt"));
  const script = `${manualBlock("generate: openapi-fetch")}${compileTypeScript} calls.mts\nnode calls.mjs`;
  expect(await lastLineOf(script)).toBe("done");
});
