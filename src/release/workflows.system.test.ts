import { expect, test } from "bun:test";
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { parse } from "yaml";
import { scripts, version } from "../../package.json";
import { ensureDebianProgram, repositoryDir } from "../../test/tools/install";
import { actionlintTool } from "../../test/tools/requirements";
import { scratchDir } from "../../test/tools/server";
import { executableName, optionalTargets, releaseImages, releaseTargets } from "./plan";

const folder = join(repositoryDir, ".github/workflows");
const workflows = readdirSync(folder).map((name) => join(folder, name));

test("actionlint accepts the workflows", () => {
  const { exitCode, stdout } = Bun.spawnSync([actionlintTool.ensure(), ...workflows], { cwd: repositoryDir });
  expect({ exitCode, output: stdout.toString() }).toEqual({ exitCode: 0, output: "" });
});

test("the workflows call the checks, the test commands and the release scripts", () => {
  const text = workflows.map((path) => readFileSync(path, "utf8")).join("\n");
  const called = Array.from(
    text.matchAll(/\bnpm (?:run (?:--silent )?|(?=test))([\w:-]+)/g),
    ([, name]) => name!,
  );
  expect(called.toSorted()).toEqual([
    "build",
    "check",
    "release:files",
    "release:images",
    "test",
    "test:ci",
    "test:full",
    "test:newest-bun",
  ]);
  expect(Object.keys(scripts)).toEqual(expect.arrayContaining(called));
});

interface Step {
  readonly run?: string;
  readonly uses?: string;
  readonly if?: string;
  readonly with?: Record<string, unknown>;
  readonly "continue-on-error"?: boolean;
}

const workflow = (name: string) => parse(readFileSync(join(folder, `${name}.yml`), "utf8"));
const { on: triggers, jobs } = workflow("release");
const buildSteps: Step[] = workflow("executable").jobs.build.steps;
const filesSteps: Step[] = jobs.files.steps;

/** Runs the step that contains `text` with the shell of a GitHub runner, and returns its exit code. */
function runStep(steps: Step[], text: string, cwd: string, env: Record<string, string>): number | null {
  const script = steps.find(({ run }) => run?.includes(text))!.run!;
  writeFileSync(join(cwd, "package.json"), JSON.stringify({ version, type: "module" }));
  const path = `${cwd}:${process.env["PATH"]}`;
  return Bun.spawnSync(["bash", "-ec", script], { cwd, env: { ...env, PATH: path } }).exitCode;
}

test("nothing is published before each executable has run on its own platform", () => {
  const targets = jobs.linux.strategy.matrix.include.map(({ target }: { target: string }) => target);
  expect([...targets, jobs.macos.with.target]).toEqual([...releaseTargets]);
  for (const { uses } of [jobs.linux, jobs.macos]) expect(uses).toBe("./.github/workflows/executable.yml");
  expect(JSON.stringify(buildSteps)).toMatch(
    /npm run build -- --outfile .*test\/release\/run\.ts.*upload-artifact/,
  );
  expect(buildSteps.filter((step) => "if" in step || "continue-on-error" in step)).toEqual([]);
  expect(jobs.files.needs).toContain("linux");
  expect(jobs.publish.needs).toContain("files");
  expect(JSON.stringify(jobs.publish)).not.toContain("release:files");
});

test.each([0, 1])("only first steps that succeed give a build record: exit code %d", (code) => {
  const cwd = scratchDir("workflow");
  const executable = join(cwd, "dist/executables", executableName(version, "darwin-arm64"));
  mkdirSync(join(cwd, "dist/executables"), { recursive: true });
  for (const path of [join(cwd, "npm"), executable, `${executable}.sha256`])
    writeFileSync(path, "#!/bin/sh\n", { mode: 0o755 });
  writeFileSync(join(cwd, "npx"), `#!/bin/sh\nexit ${code}\n`, { mode: 0o755 });
  expect(runStep(buildSteps, "npm run build", cwd, { TARGET: "darwin-arm64" })).toBe(code);
  expect(existsSync(`${executable}.txt`)).toBe(code === 0);
});

test("the release waits for Linux, but neither for the macOS job nor for its executable", () => {
  expect(Object.values<{ needs?: string[] }>(jobs).flatMap(({ needs }) => needs ?? [])).not.toContain(
    "macos",
  );
  expect(jobs.files.if).toBe("${{ !cancelled() && needs.linux.result == 'success' }}");
  const mayFail = filesSteps.filter((step) => step["continue-on-error"]);
  expect(mayFail.map((step) => step.with?.["name"])).toEqual(
    optionalTargets.map((target) => `executable-${target}`),
  );
});

test("a manual run builds the files and images, but has no write permission and publishes nothing", () => {
  expect(Object.keys(triggers)).toEqual(["push", "workflow_dispatch"]);
  const { publish, ...rehearsed } = jobs;
  // A test of the ref would also match a manual run on a tag. A status function would ignore failed tests.
  expect(publish.if).toBe("github.event_name == 'push'");
  const called = ["test", "full", "executable"].map(workflow);
  for (const { permissions } of [workflow("release"), ...called])
    expect(permissions).toEqual({ contents: "read" });
  expect(JSON.stringify([rehearsed, called.map((each) => each.jobs)])).not.toMatch(
    /"permissions"|secrets|--push|attest|login-action|gh release/,
  );
  const unconditional = filesSteps.filter((step) => !("if" in step));
  expect(JSON.stringify(unconditional)).toMatch(/release:files.*release:images/);
});

test("the job that may sign and push runs no code of the repository or of its dependencies", () => {
  const steps: Step[] = jobs.publish.steps;
  expect(new Set(steps.flatMap(({ uses }) => uses?.replace(/@.*/, "") ?? []))).toEqual(
    new Set(["actions/download-artifact", "actions/attest-build-provenance", "docker/login-action"]),
  );
  const scripts = steps.flatMap(({ run }) => run ?? []).join("\n");
  expect(scripts).not.toMatch(/\b(?:npm|npx|node|bun|bunx|buildx|curl|wget)\b|\.\//);
});

test("the images are pushed under the names of the release notes, whatever names the artifact has", () => {
  ensureDebianProgram("jq");
  const cwd = scratchDir("workflow");
  writeFileSync(join(cwd, "images.json"), JSON.stringify(releaseImages("example.com/other", "0.0.1")));
  const skopeo = '#!/bin/sh\necho "$6 $7" >> pushed\nprintf sha256:1 > "$5"\n';
  writeFileSync(join(cwd, "skopeo"), skopeo, { mode: 0o755 });
  const env = { GITHUB_REPOSITORY: "Acme/keelson", TAG: `v${version}`, GITHUB_OUTPUT: join(cwd, "output") };
  expect(runStep(jobs.publish.steps, "skopeo", cwd, env)).toBe(0);
  const images = releaseImages("ghcr.io/Acme/keelson", version);
  expect(readFileSync(join(cwd, "pushed"), "utf8")).toBe(
    images.map(({ stage, name, tag }) => `oci-archive:${stage}.tar docker://${name}:${tag}\n`).join(""),
  );
  expect(readFileSync(env.GITHUB_OUTPUT, "utf8")).toBe(
    images.map(({ stage, name }) => `${stage}-name=${name}\n${stage}-digest=sha256:1\n`).join(""),
  );
});

test.each([
  ["workflow_dispatch", "main", `v${version}`],
  ["workflow_dispatch", "v0.0.1-rc1", `v${version}`],
  ["push", "v0.0.1", "v0.0.1"],
])("the event %s on %s gives the scripts the tag %s", (event, ref, tag) => {
  const cwd = scratchDir("workflow");
  const env = { GITHUB_EVENT_NAME: event, GITHUB_REF_NAME: ref, GITHUB_ENV: join(cwd, "env") };
  expect(runStep(filesSteps, "GITHUB_ENV", cwd, env)).toBe(0);
  expect(readFileSync(env.GITHUB_ENV, "utf8")).toBe(`TAG=${tag}\n`);
});
