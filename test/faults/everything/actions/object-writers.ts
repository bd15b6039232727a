/** Every interface that writes many keys. Each makes one attempt, and returns how many keys it reports as written. */
import { Visitor } from "../../../console/visitor";
import type { ClusterMember } from "../../../tools/cluster";
import type { Keys } from "../checks/effects";
import { secureUrl } from "../members";
import { outputOf } from "../operator";
import type { World } from "../world";

/** Where the keys that belong under `prefix` can be found. They were also deleted from it last. */
export interface Sources {
  readonly prefix: string;
  readonly moment: string;
  /** Another prefix that has them. */
  readonly copy: string;
  readonly keys: Keys;
}

export type Writer = (world: World, at: ClusterMember, sources: Sources) => Promise<number>;

function numberIn(text: string, pattern: RegExp): number {
  const match = pattern.exec(text);
  if (match === null) throw new Error(text);
  return match.slice(1).reduce((sum, digits = "0") => sum + Number(digits), 0);
}

/** Each run has an object that it must skip, so its exit code must be 3. */
async function command(world: World, at: ClusterMember, words: string[], input?: string): Promise<number> {
  const result = await world.operator.command(words, at, input === undefined ? {} : { input });
  if (result.code !== 0 && result.code !== 3) throw new Error(outputOf(result));
  const report =
    /^(?:Restored|Copied|Renamed|Imported) (\d+) key|: (\d+) keys? (?:created|written, (\d+) key)/m;
  const count = numberIn(result.stdout, report);
  const problem = `keelson ${words.join(" ")} exited with 0, although it had to skip a volume`;
  world.journal.check("written objects are as reported", result.code === 3 ? [] : [problem]);
  return count;
}

async function rest(
  { operator }: World,
  at: ClusterMember,
  path: string,
  body: object | string,
): Promise<number> {
  const { id, job = id, written } = await operator.call<Record<string, string>>("POST", path, { at, body });
  return job === undefined ? Number(written) : (await operator.finish<{ written: number }>(job, at)).written;
}

/** Sends the form of a page to `action`, and confirms the preview. */
async function inConsole(
  { secrets }: World,
  at: ClusterMember,
  [page, action]: readonly [string, string],
  fields: Parameters<Visitor["submit"]>[1],
): Promise<number> {
  const visitor = new Visitor(secureUrl(at), secrets.root.tls);
  const preview = await visitor.submit((await visitor.get(page)).form(action), fields);
  const typed = /Type (\d+) to confirm/.exec(preview.text)?.[1];
  const sent = await visitor.submit(preview.form("/ui/keys/write"), { typed });
  const { text } = sent.url.startsWith("/ui/jobs/") ? await visitor.ended(sent) : sent;
  return numberIn(text, /Keys written (\d+)|(\d+) keys .*? at revision/);
}

const transfers = (verb: "copy" | "rename"): Record<string, Writer> => ({
  command: (world, at, { copy, prefix }) =>
    command(world, at, ["ctl", verb, copy, prefix, "--prefix", "--overwrite"]),
  REST: (world, at, { copy, prefix }) =>
    rest(world, at, `/keys/${verb}`, { prefix: copy, to: prefix, overwrite: true }),
  console: (world, at, { copy, prefix }) =>
    inConsole(world, at, [`/ui/keys/${verb}?prefix=${copy}`, `/ui/keys/${verb}/preview`], {
      to: prefix,
      overwrite: "on",
    }),
});

/** By kind, and then by interface. */
export const writers: Readonly<Record<string, Readonly<Record<string, Writer>>>> = {
  restore: {
    command: (world, at, { prefix, moment }) =>
      command(world, at, ["restore", `--prefix=${prefix}`, `--to=${moment}`, "--yes"]),
    ctl: (world, at, { prefix, moment }) =>
      command(world, at, ["ctl", "restore", prefix, "--prefix", `--rev=${moment}`, "--yes"]),
    REST: (world, at, { prefix, moment }) => rest(world, at, "/keys/undo", { prefix, from: moment }),
    console: (world, at, { prefix, moment }) =>
      inConsole(world, at, [`/ui/keys/compare?prefix=${prefix}&from=${moment}`, "/ui/keys/undo"], {
        undo: "all",
      }),
  },
  undelete: {
    async command(world, at, { prefix }) {
      // The clients compact, so the deletion may have left the history.
      await world.schedule.archived();
      const identity = `--identity=${world.schedule.keys![0]!.file}`;
      return command(world, at, ["undelete", `--prefix=${prefix}`, identity, "--yes"]);
    },
  },
  copy: transfers("copy"),
  rename: transfers("rename"),
  import: {
    command: (world, at, { prefix, keys }) =>
      command(world, at, ["import", "-", `--prefix=${prefix}`, "--overwrite", "--yes"], JSON.stringify(keys)),
    REST: (world, at, { prefix, keys }) =>
      rest(world, at, `/import?prefix=${prefix}&overwrite=true`, JSON.stringify(keys)),
    console: (world, at, { prefix, keys }) =>
      inConsole(world, at, ["/ui/keys/import", "/ui/keys/import/preview"], {
        file: { name: "objects.json", bytes: Buffer.from(JSON.stringify(keys)) },
        prefix,
        overwrite: "on",
      }),
  },
};
