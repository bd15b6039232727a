import { expect, test } from "bun:test";
import { splitLine } from "../completion/shell-words";
import { discoverEndpoints } from "./discovery";
import { type Command, CommandLine, namesFor } from "../framework/command-line";
import { helpOf } from "../framework/help";
import { ctlTree } from "./tree";

function pathsOf({ commands = {} }: Command): string[][] {
  return [
    [],
    ...Object.entries(commands).flatMap(([name, below]) => pathsOf(below).map((path) => [name, ...path])),
  ];
}

test("every shortened command of etcdctl means what it means there", () => {
  const original = Object.keys(ctlTree.commands!).filter(
    (name) => !["history", "diff", "restore", "edit", "rename"].includes(name),
  );
  for (const name of original) {
    for (let length = 1; length <= name.length; length++) {
      const short = name.slice(0, length);
      expect(namesFor(ctlTree, short)).toEqual(original.filter((one) => one.startsWith(short)));
    }
  }
  expect(namesFor(ctlTree, "hi")).toEqual(["history"]);
});

test("every help fits 80 columns, and has examples that are understood", () => {
  for (const path of pathsOf(ctlTree)) {
    const help = helpOf("keelson ctl", ctlTree, new CommandLine(ctlTree, path));
    expect(help.filter(({ length }) => length > 80)).toEqual([]);
    const examples = help.slice(help.indexOf("Examples:")).filter((line) => line.startsWith("  "));
    expect(examples).not.toBeEmpty();
    for (const example of examples) {
      const line = new CommandLine(ctlTree, splitLine(example.split("keelson ctl ")[1]!).words).finished();
      expect([line.path.slice(0, path.length), line.command.commands]).toEqual([path, undefined]);
    }
  }
});

test("endpoints from DNS: those with TLS first, and only those unless insecure ones are allowed", async () => {
  const ports: Record<string, number> = {
    "_etcd-client-ssl-blue._tcp.store.test": 1,
    "_etcd-client-blue._tcp.store.test": 2,
  };
  const found = (...flags: string[]) =>
    discoverEndpoints(new CommandLine(ctlTree, ["-d", "store.test", ...flags]), async (name) =>
      name in ports ? [{ name: "a.store.test.", port: ports[name]! }] : [],
    );
  expect(await found("--discovery-srv-name=blue")).toBe("https://a.store.test:1,http://a.store.test:2");
  expect(await found("--discovery-srv-name=blue", "--insecure-discovery=false")).toBe(
    "https://a.store.test:1",
  );
  await expect(found()).rejects.toThrow("_etcd-client._tcp.store.test");
});
