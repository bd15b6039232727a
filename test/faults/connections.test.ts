/** More connections than a member has descriptors for. */
import { afterAll, expect, test } from "bun:test";
import { connect, type Socket } from "node:net";
import { Cluster } from "../tools/cluster";
import { freePorts } from "../tools/server";
import { until, untilAnswered } from "../tools/until";

const cluster = new Cluster({ size: 3 });
const sockets: Socket[] = [];
afterAll(async () => {
  for (const socket of sockets) socket.destroy();
  await cluster.kill();
});

const preface = Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0", "latin1");

/** Opens a connection that speaks HTTP/2 and then asks nothing. */
function idle(port: number): Promise<void> {
  return new Promise((resolve) => {
    const socket = connect(port, "127.0.0.1", () => {
      socket.write(preface);
      resolve();
    });
    // Refused ones are cut, at whatever moment.
    socket.on("error", () => resolve());
    socket.resume();
    sockets.push(socket);
  });
}

test("400 connections at a limit of 300 descriptors are survived: peers and probes have reserved slots", async () => {
  const [metricsPort = 0] = await freePorts(1);
  for (let position = 0; position < 3; position++) await cluster.newMember();
  cluster.founders = [...cluster.members];
  await Promise.all(
    cluster.founders.map((member, position) =>
      member.launch({
        wrapper: ["sh", "-c", 'ulimit -n 300; exec "$@"', "sh"],
        flags: position === 0 ? ["--listen-metrics-urls", `http://127.0.0.1:${metricsPort}`] : [],
      }),
    ),
  );
  await cluster.ready();
  const [flooded, other] = cluster.founders as [Cluster["members"][0], Cluster["members"][0]];
  for (let round = 0; round < 8; round++) {
    await Promise.all(Array.from({ length: 50 }, () => idle(flooded.clientPort)));
  }
  let used = 0;
  // The kernel completes a connection before the member accepts it.
  await until("the member has accepted connections", async () => {
    const metrics = await (await fetch(`http://127.0.0.1:${metricsPort}/metrics`)).text();
    used = Number(/^process_open_fds (\d+)$/m.exec(metrics)?.[1]);
    return used > 150;
  });
  expect(used).toBeLessThan(250);
  const probe = await fetch(`http://127.0.0.1:${metricsPort}/readyz`, { signal: AbortSignal.timeout(5_000) });
  expect([probe.status, await probe.text()]).toEqual([200, "ok\n"]);
  // Connections between members that break now can be made again.
  await other.kill();
  await other.start();
  const put = await fetch(`${other.clientUrl}/api/v1/kv/a`, { method: "PUT", body: "b" });
  expect([put.status, await put.text()]).toEqual([201, expect.any(String)]);
  expect(flooded.running).toBe(true);
  for (const socket of sockets) socket.destroy();
  let value = "";
  await untilAnswered("the member accepts clients again", async () => {
    value = await (await fetch(`${flooded.clientUrl}/api/v1/kv/a`)).text();
    return true;
  });
  expect(value).toBe("b");
});
