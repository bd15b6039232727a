/** Many keys are imported, copied, renamed, mirrored or generated. */
import type { JobJson } from "../../../../src/rest/operations/maintenance";
import { change, choose, persist, viaCommand, viaRest } from "../change";
import { checkEverywhere, checkKeys, type Keys, readKeys } from "../checks/effects";
import { secureUrl } from "../members";
import { outputOf } from "../operator";
import { below, clearScratch, newPrefix, numberedKeys, writeKeys } from "../scratch";
import type { Action, World } from "../world";
import { compactHistory } from "./space";

function importKeys(world: World, prefix: string, keys: Keys, overwrite: boolean): Promise<void> {
  const input = JSON.stringify(keys);
  return change(world, "import keys", [
    viaRest("POST", `/import?prefix=${prefix}&overwrite=${overwrite}`, input),
    viaCommand(
      ["import", "-", `--prefix=${prefix}`, "--yes", "--limit=1", ...(overwrite ? ["--overwrite"] : [])],
      { input },
    ),
  ]);
}

/** The command does not survive every fault, and a new one would miss deletions. So each attempt has its own keys. */
async function mirror(world: World): Promise<void> {
  const { operator } = world;
  const [first, later] = [numberedKeys("first", 0, 5), numberedKeys("later", 3, 8)];
  const mirrored = await persist(world, "mirror keys", async (at) => {
    const [from, to, target] = [newPrefix(), newPrefix(), operator.anyMember()];
    await writeKeys(world, from, { ...first, deleted: "soon" });
    const tls = operator.tlsFlags().map((flag) => flag.replace("--", "--dest-"));
    await using command = operator.start(
      ["ctl", "make-mirror", secureUrl(target), `--prefix=${from}`, `--dest-prefix=${to}`, ...tls],
      at,
    );
    const arrival = (name: string) =>
      command.until(`${name} is mirrored`, async () => name in (await readKeys(world, to, target)));
    await arrival("deleted");
    await writeKeys(world, from, later, ["deleted"]);
    await writeKeys(world, from, { last: "one" });
    await arrival("last");
    return to;
  });
  await checkKeys(world, "mirroring", mirrored, { ...first, ...later, last: "one" });
}

/** Each step takes several batches, and finds some of its keys taken. */
export const rewriteInBulk: Action = {
  async run(world) {
    const prefix = newPrefix();
    const [a, b, c] = [`${prefix}a/`, `${prefix}b/`, `${prefix}c/`];
    const [old, file] = [numberedKeys("old", 0, 10), numberedKeys("imported", 5, 150)];
    const overwrite = world.rng.below(2) === 0;
    const merged = overwrite ? { ...old, ...file } : { ...file, ...old };
    // The neighbor is the end of the range that is renamed.
    const layout = (inA: Keys, inB: Keys, inC: Keys): Keys => ({
      ...below("a/", inA),
      ...below("b/", inB),
      ...below("c/", inC),
      b0: "neighbor",
    });
    const [takenB, takenC] = [numberedKeys("b", 145, 155), numberedKeys("c", 150, 160)];
    await writeKeys(world, prefix, layout(old, takenB, takenC));

    await importKeys(world, a, file, overwrite);
    await checkKeys(world, "an import", prefix, layout(merged, takenB, takenC));

    await change(world, "copy keys", [
      viaRest("POST", "/keys/copy", { prefix: a, to: b, overwrite }),
      viaCommand(["ctl", "copy", a, b, "--prefix", overwrite ? "--overwrite" : "--skip-existing"]),
    ]);
    const copied = overwrite ? { ...takenB, ...merged } : { ...merged, ...takenB };
    await checkKeys(world, "a copy", prefix, layout(merged, copied, takenC));

    const renames = [
      viaRest("POST", "/keys/rename", { prefix: b, to: c, overwrite: true }),
      viaCommand(["ctl", "rename", b, c, "--prefix", "--overwrite"]),
    ];
    await change(world, "rename keys", renames, { done: /no keys found/ });
    await checkKeys(world, "a rename", prefix, layout(merged, {}, { ...takenC, ...copied }));

    await mirror(world);
    await clearScratch(world);
  },
};

/** Delays every commit, so that the operator can interrupt work that would otherwise be over at once. */
function slowCommits({ members: { serving, network } }: World): Disposable {
  for (const from of serving) for (const to of serving) network.slow(from.name, to.name, 200, 1_000_000);
  return { [Symbol.dispose]: () => network.heal() };
}

async function cancelImport(world: World): Promise<void> {
  const { operator, journal } = world;
  const file = numberedKeys("imported", 0, 990);
  const { prefix, job } = await persist(world, "start and cancel an import", async (at) => {
    using _ = slowCommits(world);
    const prefix = newPrefix();
    // An attended job pauses while nobody polls it, so it cannot finish while a command is slow to start.
    const options = { at, body: JSON.stringify(file), headers: { "keelson-attended": "true" } };
    const { job: id } = await operator.call<{ job: string }>("POST", `/import?prefix=${prefix}`, options);
    await choose(world, "cancel a job", [
      viaRest("DELETE", `/jobs/${id}`),
      viaCommand(["job", "cancel", id]),
    ])(world, at);
    const job = await journal.until("the import ends", async () => {
      const current = await operator.call<JobJson>("GET", `/jobs/${id}`, { at });
      return current.state !== "running" && current;
    });
    if (job.state === "failed") throw new Error(job.error);
    // The last batch may still be on its way.
    await world.epoch.write(at);
    return { prefix, job };
  });
  const names = Object.keys(await persist(world, "read keys", (at) => readKeys(world, prefix, at)));
  const hasStopped =
    job.state === "canceled" && names.length >= job.progress.done && names.length < Object.keys(file).length;
  journal.check(
    "maintenance takes effect",
    hasStopped ? [] : [`a canceled import wrote ${names.length} keys: ${JSON.stringify(job)}`],
  );
  await journal.linger(1_000);
  await checkKeys(
    world,
    "a canceled import",
    prefix,
    Object.fromEntries(names.map((name) => [name, file[name]!])),
  );
  await importKeys(world, prefix, file, false);
  await checkKeys(world, "a repeated import", prefix, file);
}

/** A complete check would fill the quota. An interrupted one must delete its keys, and no others. */
async function interruptCheck(world: World): Promise<void> {
  const { operator } = world;
  const parent = await persist(world, "interrupt a check", async (at) => {
    const parent = newPrefix();
    const prefix = `${parent}load/`;
    await writeKeys(world, parent, { load0: "neighbor" });
    using _ = slowCommits(world);
    await using command = choose(world, "check", [
      () => operator.start(["ctl", "check", "perf", `--prefix=${prefix}`], at),
      () => operator.start(["ctl", "check", "datascale", `--prefix=${prefix}`], at),
    ])();
    await command.until(
      "the check writes",
      async () => Object.keys(await readKeys(world, prefix, at)).length > 0,
    );
    const output = outputOf(await command.interrupt());
    if (!/Throughput|context canceled/.test(output) || output.includes("too many errors"))
      throw new Error(output);
    return parent;
  });
  await checkKeys(world, "an interrupted check", parent, { load0: "neighbor" });
}

async function benchmark(world: World): Promise<void> {
  const prefix = newPrefix();
  const load = [
    "--clients=2",
    "--total=20",
    "--key-space=20",
    "--sequential",
    "--no-probe",
    "--no-revision-check",
  ];
  await change(world, "run a benchmark", [viaCommand(["bench", "put", `--key-prefix=${prefix}`, ...load])]);
  await checkEverywhere(
    world,
    "exactly the expected keys",
    "the number of a benchmark's keys",
    async (at) => Object.keys(await readKeys(world, prefix, at)).length,
    20,
  );
}

export const interruptLoads: Action = {
  isCalm: true,
  async run(world) {
    await benchmark(world);
    await interruptCheck(world);
    await cancelImport(world);
    await clearScratch(world);
  },
};

/** The first batch overwrites a source key of the last page, and a compaction then removes its old value. */
export const copyIntoSource: Action = {
  isCalm: true,
  async run(world) {
    const keys = { ...numberedKeys("current", 0, 400), ...below("old/", numberedKeys("older", 0, 1)) };
    const prefix = await persist(world, "copy keys into their own prefix", async (at) => {
      const prefix = newPrefix();
      await importKeys(world, prefix, keys, false);
      using _ = slowCommits(world);
      await using command = world.operator.start(
        ["ctl", "copy", prefix, `${prefix}old/`, "--prefix", "--overwrite", "--command-timeout=100s"],
        at,
      );
      await command.until(
        "the copy writes",
        async () => "k1" in (await readKeys(world, `${prefix}old/`, at)),
      );
      const result = await command.finishAfter(() => compactHistory(world));
      // An election may end the copy, but the compaction must not.
      if (result.code !== 0 && !result.stderr.includes("compacted")) throw new Error(outputOf(result));
      return prefix;
    });
    await checkKeys(world, "an overlapping copy", prefix, { ...keys, ...below("old/", keys) });
    await clearScratch(world);
  },
};
