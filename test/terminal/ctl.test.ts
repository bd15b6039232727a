/** What `keelson ctl` has beyond etcdctl, and what it says when something is wrong. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { join } from "node:path";
import { GrpcClient } from "../../src/client/grpc-client";
import { TestCa } from "../../src/transport/tls/test-support";
import { startCluster } from "../tools/cluster";
import { freePorts, scratchDir, type Server, startEtcd, startKeelson } from "../tools/server";
import { programFolder, shell, waitingFunctions } from "./programs";

const executable = join(programFolder(), "keelson");

/** Output and errors of a script in which `k` is the command, and prints an exit code other than 0. */
async function transcript(endpoints: string, script: string): Promise<string> {
  const functions = `${waitingFunctions} k() { keelson ctl "$@" || echo "exit $?"; }; q() { keelson ctl "$@" >/dev/null; }`;
  return (await shell(`exec 2>&1; ${functions}\n${script}`, { KEELSON_ENDPOINTS: endpoints })).out;
}

describe.each(["keelson", "etcd"])("on %s", (kind) => {
  let server: Server;
  const run = (script: string) => transcript(server.url, script);
  beforeAll(async () => void (server = await (kind === "etcd" ? startEtcd() : startKeelson({ executable }))));
  afterAll(() => server.kill());

  test("history, diff and restore see deletions, bytes and compaction", async () => {
    await run(
      String.raw`q put p/a $'x\ny'; q put p/b $'\xff'; q del p/a; q put p/a $'x\nz'; q put p/c ''; q del p/b`,
    );
    expect(
      await run(
        "k history p/a | cut -d, -f1,2,5; k history p/b | cut -d, -f5; k history nothing 2>/dev/null",
      ),
    ).toBe('5, PUT, "x\\nz"\n4, DELETE, \n2, PUT, "x\\ny"\n \n "\\xff"\n');
    expect(await run("k history p/")).toMatch(
      /^No versions of "p\/" .*compacted\.\n.*prefix.*keelson undelete\.\n$/,
    );
    const { versions } = JSON.parse(await run("k history p/a --limit 1 -w json"));
    expect(versions).toMatchObject([{ revision: 5, value: btoa("x\nz") }]);
    expect("time" in versions[0]).toBe(kind === "keelson");
    expect(await run("k diff --rev 3 p/")).toBe(
      "changed p/a\n x\n-y\n+z\ndeleted p/b\n binary value: 1 byte before, 0 bytes after; pass --hex to show it\nadded p/c\n+\n",
    );
    expect(JSON.parse(await run("k diff --rev 1..3 '' -w json"))).toMatchObject({
      from: 1,
      to: 3,
      changes: [{ type: "added" }, { after: { value: "/w==" } }],
    });
    expect(
      await run("k restore p/b --rev 3; k restore p/b --rev 3; k get p/b --hex --print-value-only"),
    ).toBe('Restored "p/b" as revision 8\n"p/b" is unchanged\n\\xff\n');
    expect(
      await run("k restore p/a --rev 4; k restore p/a; k restore p/a --rev 2 -w table; k diff p/"),
    ).toMatch(/did not exist.*\nexit 1\n.*\nexit 128\n.*\nexit 4\n.*\nexit 128\n$/);
    expect(
      await run("q compaction 6 --physical; k history p/a | cut -d, -f1; k diff --rev 2 p/ -w json"),
    ).toMatch(/^5\nError: .*compacted\nexit 1\n$/);
  });

  test("edit keeps the lease, adds no newline, and never overwrites a concurrent change", async () => {
    const lease = await run("id=$(k lease grant 600 | cut -d' ' -f2); q put e old --lease $id; echo -n $id");
    expect(
      await run(
        `EDITOR='echo new >' q edit e; EDITOR=true k edit e; k get e; k lease timetolive ${lease} --keys; ls`,
      ),
    ).toMatch(/^"e" is unchanged\ne\nnew\nlease .*\[e\]\)\n$/);
    expect(await run("EDITOR=false k edit e; ls")).toMatch(
      /exited with code 1; nothing was written\nexit 1\n$/,
    );
    expect(
      await run("EDITOR='keelson ctl put e theirs; echo mine >' k edit e; cat keelson-edit-*/e; k get e"),
    ).toMatch(/changed by another client.* your changes are saved in .*\nexit 1\nmine\ne\ntheirs\n$/);
  });

  test("rename moves keys and prefixes, and overwrites nothing by default", async () => {
    expect(
      await run("q put r 1; q put s 2; k rename r s; q rename r s --overwrite; k rename r t; k get r t"),
    ).toMatch(/"s" already exists.*\nexit 1\n.*key "r" not found\nexit 1\ns\n1\n$/);
    await run(
      'for n in 1 2 3; do { echo; seq -f "put from/$n%g $(printf %0900d 1)" 100; echo; echo; } | q txn; done',
    );
    const before = await run("k get from/ --prefix");
    expect(
      await run("k rename --prefix from/ from/x/; k rename --prefix from/ to/; k get from/ --prefix"),
    ).toMatch(/exit 128\nRenamed 300 keys at revision \d+\n$/);
    expect(await run("k get to/ --prefix")).toBe(before.replaceAll("from/", "to/"));
    expect(await run("k diff --rev 6 to/ --keys-only | grep -c ^added")).toBe("300\n");
  });

  test("a closed pipe is not an error, a full disk is, and a slow reader gets all output", async () => {
    await run("head -c 1000000 /dev/zero | q put large");
    expect(
      await run(
        "set -o pipefail; keelson ctl get large | head -n 1; echo $?; k get large | { sleep 0.2; wc -c; }; keelson ctl get e >/dev/full; echo $?",
      ),
    ).toBe("large\n0\n1000007\nError: cannot write to standard output (ENOSPC)\n6\n");
  });

  test("a short value is appended to a file, and waits for a full pipe", async () => {
    await run("q put short v");
    expect(await run("{ echo a; k get short; echo b; } >f; k get short >>f; cat f")).toBe(
      "a\nshort\nv\nb\nshort\nv\n",
    );
    expect(await run("{ head -c 65536 /dev/zero; k get short; } | { sleep 0.3; wc -c; }")).toBe("65544\n");
  });

  test("-w json gives JSON where etcdctl prints text, and elect runs a command", async () => {
    const lines = await run(
      "for c in version defrag 'snapshot save f' 'get a --count-only' 'compaction 7'; do k $c -w json; done",
    );
    expect(
      lines
        .trim()
        .split("\n")
        .map((line) => typeof JSON.parse(line)),
    ).toEqual(Array(5).fill("object"));
    expect(
      await run("k elect v me -- keelson ctl get v/ --prefix --print-value-only; k get v/ --prefix"),
    ).toBe("me\n");
  });
});

test("each failure prints one line with the endpoint and the cause", async () => {
  const [port = 0, secure, closed] = await freePorts(3);
  const authority = new TestCa(scratchDir("tls"));
  const strangers = new TestCa(scratchDir("tls"));
  const own = authority.issue("server", { hosts: ["127.0.0.1"] });
  const pair = ({ certFile, keyFile } = own) => `--cert ${certFile} --key ${keyFile}`;
  const stranger = strangers.issue("stranger");
  const socket = `unix://${authority.directory}/socket`;
  const server = await startKeelson({
    executable,
    port,
    flags: [
      `--listen-client-urls=http://127.0.0.1:${port},https://127.0.0.1:${secure},${socket}`,
      `--cert-file=${own.certFile}`,
      `--key-file=${own.keyFile}`,
      `--trusted-ca-file=${authority.caFile}`,
      "--client-cert-auth",
      "--bcrypt-cost=4",
    ],
  });
  using web = Bun.serve({ hostname: "127.0.0.1", port: 0, fetch: () => new Response("hello") });
  using silent = Bun.listen({ hostname: "127.0.0.1", port: 0, socket: { data() {} } });
  const trust = `--cacert ${authority.caFile}`;
  const tls = `https://127.0.0.1:${secure}`;
  await transcript(server.url, `chmod 600 ${own.keyFile} ${stranger.keyFile}; k put a 1`);
  expect(
    await transcript(
      `127.0.0.1:${secure}`,
      `k get a ${trust} ${pair()}; k get a --insecure-skip-tls-verify ${pair()}; k get a --endpoints ${socket}`,
    ),
  ).toBe("a\n1\n".repeat(3));
  expect(
    await transcript(
      `127.0.0.1:${closed},127.0.0.1:${silent.port},${server.url}`,
      "k put a 2 --dial-timeout 1m",
    ),
  ).toBe(`OK\nWarning: http://127.0.0.1:${closed}: connection refused; using ${server.url} instead\n`);
  expect(
    await transcript(
      server.url,
      `curl -so /dev/null -X PUT ${server.url}/api/v1/protected/v,/; q put v,/a 1; k del v --prefix; k del v --prefix --confirm v,/`,
    ),
  ).toMatch(/^Error: .*protected.*\nNothing was deleted\..*--confirm .*\nexit 1\n1\n$/);
  await transcript(server.url, "k user add root:a; k user add ada:b; k auth enable");
  const cases = [
    [`http://127.0.0.1:${closed}`, "", "connection refused", 1],
    [`http://127.0.0.1:${silent.port}`, "--dial-timeout 1s", "no response", 1],
    [`http://127.0.0.1:${web.port}`, "", "not a gRPC", 1],
    [`${socket}2`, "", "socket not found", 1],
    [`http://127.0.0.1:${secure}`, "", "https://", 1],
    [`https://127.0.0.1:${port}`, trust, "may not use TLS", 1],
    [tls, `--cacert ${strangers.caFile} ${pair()}`, "unknown CA", 1],
    [`https://localhost:${secure}`, `${trust} ${pair()}`, "for this host", 1],
    [tls, trust, "--cert and --key", 1],
    [tls, `${trust} ${pair(stranger)}`, "--cert and --key", 1],
    [server.url, "", "pass --user", 1],
    [server.url, "--user ada:wrong", "check the user name and password", 2],
    [server.url, "--user ada:b", "ada has no role", 1],
  ] as const;
  const unexpected = await Promise.all(
    cases.map(async ([endpoint, flags, cause, code]) => {
      // These commands start concurrently, so handshakes can be slow. The timeout must not turn the expected error into
      // "no response".
      const said = await transcript(endpoint, `k get a --command-timeout 5s --dial-timeout 1m ${flags}`);
      return new RegExp(`^Error: .*${endpoint}: .*${cause}.*\nexit ${code}\n$`).test(said)
        ? []
        : [`${cause}? ${said}`];
    }),
  );
  await server.kill();
  expect(unexpected.flat()).toEqual([]);
});

test("members are specified by name or ID, and only by ID under the name etcdctl", async () => {
  const server = await startKeelson({ executable, flags: ["--name=db1"] });
  try {
    const [port, closed] = await freePorts(2);
    const script = `
      own=$(k member list | cut -d, -f1); offers() { "$1" __complete "\${@:2}" | cut -f1 | grep -v : | xargs; }
      new=$(k member add two --learner --peer-urls http://127.0.0.1:${closed} | awk 'NR == 1 { print $2 }')
      { offers keelson ctl member remove ''; offers keelson ctl move-leader \${own:0:8}
        offers etcdctl member remove \${own:0:8}
        k member update db1 --peer-urls http://127.0.0.1:${port}; k move-leader db1; k member promote db1
        k member remove m9; k member remove ''; k member remove 1; etcdctl member remove m9; k member remove $new
      } 2>&1 | sed -E "s/$own/OWN/g; s/$new/NEW/g; s/cluster +[0-9a-f]+$/cluster/; s/ +/ /g"`;
    const lines = (await transcript(server.url, script)).split("\n");
    expect(lines[0]!.split(" ").toSorted()).toEqual(["NEW", "db1"]);
    expect(lines.slice(1)).toEqual([
      "OWN",
      "OWN",
      "Member OWN updated in cluster",
      "Leadership transferred from OWN to OWN",
      "Error: etcdserver: can only promote a learner member",
      "exit 1",
      expect.stringMatching(/^Error: member "m9" not found; the members are (?=.*db1).*NEW \(not started\)/),
      "exit 128",
      expect.stringContaining('member "" not found'),
      "exit 128",
      "Error: etcdserver: member not found",
      "exit 1",
      expect.stringContaining("bad member ID arg"),
      "Member NEW removed from cluster",
      "",
    ]);
  } finally {
    await server.kill();
  }
});

test("a watch and a lock outlive their member, and a member that hangs is noticed", async () => {
  const cluster = await startCluster({ size: 3, executable });
  try {
    const first = await cluster.leader();
    const others = cluster.running.filter((member) => member !== first);
    const script = `
      k move-leader ${others[0]!.name} | cut -d' ' -f1,2
      q put w 0; keelson ctl watch w --rev 1 >seen 2>/dev/null & watcher=$!
      keelson ctl lock l >held 2>/dev/null & has l/ held; has 0 seen
      kill -STOP $watcher; kill -KILL ${first.server!.pid}
      export KEELSON_ENDPOINTS=${others[0]!.clientUrl}
      q put w 1; q put w 2; kill -CONT $watcher; q put w 3; has 3 seen; grep '[0-9]' seen
      kill $!; wait $!; echo "unlocked $?"; k get l/ --prefix; kill $watcher`;
    expect(await transcript([first, ...others].map(({ clientUrl }) => clientUrl).join(), script)).toBe(
      "Leadership transferred\n0\n1\n2\n3\nunlocked 0\n",
    );
    const client = new GrpcClient({
      endpoints: [others[0]!.clientUrl],
      keepAlive: { intervalMs: 200, timeoutMs: 1000 },
    });
    const stream = await client.stream("watch", {
      requestUnion: { case: "createRequest", value: { key: Buffer.from("w") } },
    });
    others[0]!.server!.signal("SIGSTOP");
    await expect(Array.fromAsync(stream)).rejects.toThrow("stopped responding");
  } finally {
    await cluster.kill();
  }
});
