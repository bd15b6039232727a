import { describe, expect, test } from "bun:test";
import { create } from "@bufbuild/protobuf";
import { refuse, type RefusalName } from "../base/errors";
import type { Member } from "../member/member";
import { MemberSchema } from "../proto/gen/etcd/rpc_pb";
import { keepAddress, type ManagedAddressIo } from "./address";

interface Place {
  readonly known: readonly string[];
  readonly given?: readonly string[];
  /** URLs at which the member can be reached from its own machine. */
  readonly here?: readonly string[];
  /** Why the TLS handshake fails at all other URLs. */
  readonly tlsProblem?: string;
  readonly dialed?: boolean;
  readonly isManaged?: boolean;
  /** In managed mode: where the others reach the member. By default, wherever it reaches itself. */
  readonly reached?: readonly string[];
  /** The first round in which another member responds. */
  readonly witnessedFrom?: number;
  readonly alternatives?: readonly (readonly string[])[];
  readonly others?: readonly string[];
  /** The URLs of the others from the third round on. */
  readonly othersLater?: readonly string[];
  /** Errors with which the cluster refuses the first attempts to change the address. */
  readonly refusals?: readonly RefusalName[];
}

/**
 * Runs `keepAddress` in this situation. Returns the peer URLs that the member
 * sets and the lines that it logs.
 */
async function settled(place: Place) {
  const { given, here = [], dialed = false, refusals = [] } = place;
  let { known, others = ["http://b:1"] } = place;
  let rounds = 0;
  const said: string[] = [];
  const published: string[] = [];
  let attempts = 0;
  const member = (ID: bigint, peerURLs: readonly string[]) =>
    create(MemberSchema, { ID, peerURLs: [...peerURLs] });
  const fake = {
    id: 10n,
    get stopping() {
      return rounds > 10;
    },
    view: { isRemoved: false },
    state: {
      cluster: {
        members: () => [member(10n, known), ...others.map((url, at) => member(BigInt(at + 1), [url]))],
      },
    },
    async pause() {
      if (++rounds === 3) others = place.othersLater ?? others;
    },
    async updateMember(_id: bigint, urls: readonly string[]) {
      const refusal = refusals[attempts++];
      if (refusal !== undefined) throw refuse(refusal);
      if (urls.some((url) => others.includes(url))) throw refuse("peerURLExist");
      published.push(...urls);
      known = urls;
      return [];
    },
  } as unknown as Member;
  const managed: ManagedAddressIo = {
    isReachedAt: async (url) =>
      rounds < (place.witnessedFrom ?? 0) ? undefined : (place.reached ?? here).includes(url),
    alternatives: async () => place.alternatives ?? [],
    unreachableAt: (url) => void (url !== undefined && said.push(`status ${url}`)),
  };
  await keepAddress(fake, given, {
    managed: place.isManaged ? managed : undefined,
    isDialed: () => dialed,
    ownUrls: () => ["http://10.0.0.1:1"],
    leadsHere: async (url) =>
      here.includes(url) || (place.tlsProblem !== undefined && { tlsProblem: place.tlsProblem }),
    report: (level, _message, { toChange, error }) =>
      void said.push(`${level} ${String(toChange ?? error ?? "")}`.trim()),
  });
  return { published, said };
}

const old = ["http://old:1"];
const now = ["http://now:1"];

test("a rejected peer certificate is not blamed on the peer URL", async () => {
  const tlsProblem = "x509: certificate signed by unknown authority";
  expect(await settled({ known: old, given: old, tlsProblem })).toEqual({
    published: [],
    said: [`warn ${tlsProblem}`],
  });
  // Another machine, with another certificate, may have taken over the old address.
  expect((await settled({ known: old, given: now, here: now, tlsProblem })).published).toEqual(now);
});

describe("a member's flags", () => {
  test("cause no warning if they match the cluster's record", async () => {
    const nothing = { published: [], said: [] };
    expect(await settled({ known: old, given: old, dialed: true })).toEqual(nothing);
    expect(await settled({ known: old, dialed: true })).toEqual(nothing);
    expect(await settled({ known: old, given: old, others: [] })).toEqual(nothing);
  });

  test("replace a recorded address that no longer reaches the member, if they reach it", async () => {
    const moved = { published: now, said: ["info"] };
    expect(await settled({ known: old, given: now, here: now })).toEqual(moved);
    const others = ["http://10.0.0.256:1"];
    expect(await settled({ known: old, given: now, here: now, others })).toEqual(moved);
  });

  test("that are stale do not replace a working address, and the warning says how to change it", async () => {
    const kept = { published: [], said: ["info keelson ctl member update a --peer-urls=http://old:1"] };
    expect(await settled({ known: now, given: old, here: [...old, ...now] })).toEqual(kept);
    // Also when the member cannot reach itself at that URL, for example because a
    // container publishes the port.
    expect(await settled({ known: now, given: old, here: old, dialed: true })).toEqual(kept);
  });

  test("replace nothing if they also point elsewhere, or to loopback", async () => {
    const unknown = "warn keelson ctl member update a --peer-urls=http://10.0.0.1:1";
    expect(await settled({ known: old, given: now })).toEqual({ published: [], said: [unknown] });
    expect(await settled({ known: old })).toEqual({ published: [], said: [unknown] });
    const local = ["http://localhost:2"];
    expect(await settled({ known: old, given: local, here: local })).toEqual({
      published: [],
      said: [unknown],
    });
    const neighbours = { known: ["http://127.0.0.1:1"], given: local, here: local };
    const onOneMachine = await settled({ ...neighbours, others: ["http://127.0.0.1:3", "http://[::1]:3"] });
    expect(onOneMachine.published).toEqual(local);
  });

  test("that the cluster rejects or does not need are reported with the update command", async () => {
    const named = { published: [], said: ["warn keelson ctl member update a --peer-urls=http://now:1"] };
    expect(await settled({ known: old, given: now, here: now, refusals: ["peerURLExist"] })).toEqual(named);
    expect(await settled({ known: old, given: now, here: now, others: [] })).toEqual(named);
  });

  test("wait for a leader, and warn once", async () => {
    const waiting = await settled({ known: old, given: now, here: now, refusals: ["timeout", "timeout"] });
    expect(waiting).toEqual({
      published: now,
      said: ["warn keelson ctl member update a --peer-urls=http://now:1", "info"],
    });
  });
});

test("a single managed member registers its new address", async () => {
  const place = { known: old, given: now, here: now, others: [], isManaged: true };
  expect(await settled(place)).toEqual({ published: now, said: ["info"] });
});

test.each([false, true])("members can exchange their addresses (dialed: %p)", async (dialed) => {
  const here = ["http://now:01", ...now];
  const place = { known: old, given: now, here, others: now, othersLater: old, dialed };
  expect((await settled(place)).published).toEqual(here);
});

describe("in managed mode", () => {
  const byAddress = ["http://10.0.0.9:1"];
  const moved = { isManaged: true, known: old, given: now, here: [...now, ...byAddress] };

  test("a URL that only the member itself reaches is not registered, and the status says so", async () => {
    const { published, said } = await settled({ ...moved, reached: [] });
    expect(published).toEqual([]);
    expect(said).toContain("status http://old:1");
  });

  test.each([
    ["the old one", old],
    ["one that only the member reaches", now],
  ])("the first URL that the others reach replaces %s", async (_, known) => {
    const place = { ...moved, known, reached: byAddress, alternatives: [byAddress] };
    expect((await settled(place)).published).toEqual(byAddress);
  });

  test("nothing is changed until another member responds", async () => {
    const place = { ...moved, alternatives: [byAddress] };
    expect((await settled({ ...place, witnessedFrom: 99 })).published).toEqual([]);
    expect((await settled({ ...place, witnessedFrom: 3 })).published).toEqual(now);
    expect(await settled({ ...place, known: now, witnessedFrom: 3 })).toEqual({ published: [], said: [] });
  });
});
