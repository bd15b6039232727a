/** The REST operations of managed mode refuse bad input, and clusters that are not managed. */
import { expect, test } from "bun:test";
import { RestHarness } from "./harness";

test("without managed mode, the state reports it as off, changes are rejected, and nothing else mentions it", async () => {
  const server = await RestHarness.start();
  try {
    expect((await server.ask("GET", "/managed")).json).toMatchObject({
      managed: false,
      size: null,
      stale: false,
    });
    const refusal = { status: 409, outcome: "not-applied", detail: expect.stringContaining("--peers") };
    expect((await server.ask("PUT", "/managed/size", { body: { size: 3 } })).json).toMatchObject(refusal);
    expect((await server.ask("POST", "/managed/pause")).json).toMatchObject(refusal);
    expect((await server.ask("GET", "/overview")).json).not.toHaveProperty("managed");
    expect(await (await fetch(`${server.url}/metrics`)).text()).not.toContain("keelson_managed");
  } finally {
    await server.stop();
  }
});

test("bad sizes and dry runs change nothing, and repeated requests are one step", async () => {
  const server = await RestHarness.startManaged();
  const scale = (size: unknown, query = "") => server.ask("PUT", `/managed/size${query}`, { body: { size } });
  try {
    for (const size of [0, -1, 16, 2.5, "3", null, undefined])
      expect((await scale(size)).json).toMatchObject({
        status: 400,
        detail: expect.stringContaining("size"),
      });
    expect((await scale(4, "?dryRun=true")).json).toMatchObject({
      dryRun: true,
      adds: 3,
      warnings: [expect.stringContaining("tolerates no more failures")],
    });
    for (const previousSize of [1, 3]) {
      expect((await scale(3)).json).toMatchObject({ size: 3, previousSize, adds: 2, warnings: [] });
      expect((await server.ask("POST", "/managed/pause")).json).toEqual({ paused: true });
    }
    expect((await server.ask("GET", "/managed")).json).toMatchObject({
      size: 3,
      paused: true,
      steps: [{ kind: "paused" }, { kind: "size-changed" }, { kind: "formed" }],
    });
  } finally {
    await server.stop();
  }
});

test("a leader transfer is a step, and a listener also gets the steps that came before it", async () => {
  const server = await RestHarness.startManaged();
  try {
    const { managed } = server.server.member;
    await managed.recordTransfer("m0", "its leader priority is 5");
    const kinds: string[] = [];
    managed.onStep(({ kind }) => kinds.push(kind));
    expect(kinds).toEqual(["formed", "leader-moved"]);
    expect((await server.ask("GET", "/managed")).json).toMatchObject({
      steps: [{ summary: "Leadership transferred to m0", reason: "its leader priority is 5" }, {}],
    });
  } finally {
    await server.stop();
  }
});
