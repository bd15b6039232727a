/**
 * Severe faults hide in what the random operator of `faults/everything/` never does. So each command and REST operation
 * that changes something must be called by one of its actions, or be listed here with a reason. Operations are named by
 * their IDs. No list says what the actions cover: that is read from their source.
 */
import { expect, test } from "bun:test";
import { commandNames, links, loadCommand } from "../src/command/commands";
import type { Command } from "../src/command/framework/command-line";
import type { Operation } from "../src/rest/operation";
import { operations } from "../src/rest/operations/all";
import { actionNames, actions } from "./faults/everything/actions/all";
import { callsOf } from "./faults/everything/calls";
import { planOf } from "./faults/everything/plan";

/** `under("keelson ctl user", "add, delete")` stands for two commands. */
const under = (parent: string, names: string): string[] =>
  names.split(", ").map((name) => `${parent} ${name}`);

/** These change neither a cluster nor a data directory. Unlike operations, commands do not declare that. */
const readOnlyCommands = [
  ...under("keelson", "status, top, audit, doctor, space, sql, export, health, hashkv, completion"),
  ...under("keelson", "managed status, label show, protect list, rollback list, quota list"),
  ...under("keelson", "moment list, moment show, job list, job wait"),
  ...under("keelson backup", "status, list, schedule show"),
  ...under("keelson snapshot", "status, verify, list, fetch, download"),
  ...under("keelson ctl", "get, watch, ls, history, diff, version, completion, snapshot save"),
  ...under("keelson ctl", "lease timetolive, lease list, member list, alarm list, downgrade validate"),
  ...under("keelson ctl", "auth status, auth can-i, user get, user list, role get, role list"),
  ...under("keelson ctl endpoint", "health, status, hashkv"),
  ...under("etcdutl", "snapshot status, hashkv, version, completion"),
];

/** Why no action makes these changes. */
const reasons: Readonly<Record<string, readonly string[]>> = {
  "The seeds of deploy/systemd/install-seeds.system.test.ts run it.": ["keelson init"],
  "It runs its own temporary cluster.": ["keelson demo"],
  "It only writes local files. The runs create their own keys.": ["keelson keygen"],
};

function runnableIn(name: string, { run, commands = {} }: Command): string[] {
  const below = Object.entries(commands).flatMap(([word, command]) => runnableIn(`${name} ${word}`, command));
  return run === undefined ? below : [name, ...below];
}

const trees = await Promise.all(
  commandNames.map(async (name) => runnableIn(`keelson ${name}`, await loadCommand(name))),
);
/** `etcdctl` is the same as `keelson ctl`. */
const allCommands = [...trees.flat(), ...runnableIn("etcdutl", await links.etcdutl())];
const writeOperations = operations.filter(({ write }) => write !== "no");
const classifiable = [...allCommands, ...writeOperations.map(({ id }) => id)];

function isRequestFor({ method, path, tail }: Operation, request: string): boolean {
  const route = path.replaceAll(/\{\w+\}/g, tail === undefined ? "[^/]+" : ".+");
  return new RegExp(`^${method} ${route}$`).test(request);
}

/** The longest match, because a command with subcommands may also run by itself. */
const commandOf = (words: readonly string[]): string | undefined =>
  allCommands.findLast((name) => `${words.join(" ")} `.startsWith(`${name} `));

/** The commands and operations that an action calls. */
function calledBy(action: string): string[] {
  const { requests, commands } = callsOf(actions[action]!);
  return [
    ...commands.flatMap((words) => commandOf(words) ?? []),
    ...writeOperations
      .filter((one) => requests.some((request) => isRequestFor(one, request)))
      .map(({ id }) => id),
  ];
}

const called = new Set(Object.keys(actions).flatMap(calledBy));
const excused = Object.values(reasons).flat();
const listed = [...readOnlyCommands, ...excused];

test("every command and operation that changes something has an action or a reason", () => {
  expect(classifiable.filter((name) => !called.has(name) && !listed.includes(name))).toEqual([]);
});

test("every entry names a command or a writing operation, and only once", () => {
  expect(listed.filter((name) => !classifiable.includes(name))).toEqual([]);
  expect(readOnlyCommands.filter((name) => !allCommands.includes(name))).toEqual([]);
  expect(listed.filter((name, at) => listed.indexOf(name) !== at)).toEqual([]);
});

test("no reason remains for something that an action calls", () => {
  expect(excused.filter((name) => called.has(name))).toEqual([]);
});

test("an action is credited with its own calls and those of its helpers, and no others", () => {
  expect(calledBy("wipe-while-paused")).toEqual(["pauseManaged", "resumeManaged"]);
  expect(new Set(calledBy("replace-member"))).toEqual(new Set(["keelson managed replace"]));
  expect(calledBy("kill-all")).toEqual([]);
});

test.each([0, 30])("seeds 1 to 60 open with every action, also with %d more", (length) => {
  const names = [...actionNames, ...Array.from({ length }, (_, at) => `new-${at}`)];
  const openings = Array.from({ length: 60 }, (_, at) => planOf(at + 1, names).opening);
  expect(openings.flat().sort()).toEqual(names.toSorted());
  expect(openings.map(([first]) => first)).toEqual(names.slice(0, 60));
});
