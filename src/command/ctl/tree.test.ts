import { expect, test } from "bun:test";
import { discoverEndpoints } from "./discovery";
import { CommandLine } from "../framework/command-line";
import { ctlTree } from "./tree";

test("every abbreviated command resolves as in etcdctl", () => {
  const original = Object.keys(ctlTree.commands!).filter(
    (name) => !["ls", "copy", "history", "diff", "restore", "edit", "rename"].includes(name),
  );
  const line = new CommandLine(ctlTree, []);
  for (const name of original) {
    for (let length = 1; length <= name.length; length++) {
      const short = name.slice(0, length);
      expect(line.subcommandsFor(short)).toEqual(original.filter((one) => one.startsWith(short)));
    }
  }
  expect(line.subcommandsFor("hi")).toEqual(["history"]);
});

test("DNS discovery lists TLS endpoints first, and omits insecure ones unless allowed", async () => {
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
