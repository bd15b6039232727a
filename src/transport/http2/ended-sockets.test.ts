import { expect, test } from "bun:test";
import { Duplex } from "node:stream";
import { closeWhenEnded } from "./ended-sockets";

test("many sockets that end at once are all closed, without blocking other work", async () => {
  const sockets = Array.from({ length: 1_050 }, () => new Duplex({ allowHalfOpen: false, read() {} }));
  for (const socket of sockets) {
    closeWhenEnded(socket, () => socket.destroy());
    socket.resume().push(null);
  }
  const open = (): number => sockets.filter(({ destroyed }) => !destroyed).length;
  let turns = 0;
  for (; open() > 0 && turns < 100; turns++) await new Promise((resolve) => setImmediate(resolve));
  expect(open()).toBe(0);
  expect(turns).toBeGreaterThan(5);
});
