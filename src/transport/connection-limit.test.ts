import { expect, test } from "bun:test";
import { ConnectionLimit, openFilesMax, type LimitedPort } from "./connection-limit";

/** A port whose number of connections the test sets. */
function portOf(reserved: number): LimitedPort & { connections: number; idle: number; looks: number } {
  return {
    connections: 0,
    reserved,
    idle: 0,
    looks: 0,
    closeIdle() {
      this.looks++;
      if (this.idle === 0) return false;
      this.idle--;
      return true;
    },
  };
}

/** Opens connections until the limit is reached. Returns how many were opened. */
function fill(limit: ConnectionLimit, port: { connections: number } & LimitedPort): number {
  const before = port.connections;
  while (limit.enter(port)) port.connections++;
  return port.connections - before;
}

test("150 descriptors are reserved for the member, and other ports get a share of them", () => {
  const limit = new ConnectionLimit(1_024);
  const [clients, peers, metrics] = [portOf(0), portOf(64), portOf(32)];
  for (const port of [clients, peers, metrics]) limit.open(port);
  expect(fill(limit, clients)).toBe(874);
  expect(fill(limit, peers)).toBe(64);
  expect(fill(limit, metrics)).toBe(32);
  // The test closes 96 connections, as many as there are reserved places. Clients do not get these.
  for (let left = 0; left < 96; left++) limit.leave();
  expect(fill(limit, clients)).toBe(0);
  limit.leave();
  expect(fill(limit, clients)).toBe(1);
});

test("clients get half of a limit that is as low as the reserve", () => {
  const limit = new ConnectionLimit(128);
  const [clients, metrics] = [portOf(0), portOf(32)];
  expect(fill(limit, clients)).toBe(64);
  expect(fill(limit, metrics)).toBe(14);
});

test("at the limit, each new connection evicts one idle connection of any port", () => {
  const limit = new ConnectionLimit(300);
  const [clients, others] = [portOf(0), portOf(0)];
  for (const port of [clients, others]) limit.open(port);
  others.idle = 3;
  // The three idle connections are closed, and their places go to new ones.
  expect(fill(limit, clients)).toBe(153);
  const { looks } = clients;
  for (let asked = 0; asked < 1_000; asked++) expect(limit.enter(clients)).toBe(false);
  // When no connection can be closed, the open ones are not searched again for each new connection.
  expect(clients.looks).toBe(looks);
  for (let left = 0; left < 3; left++) limit.leave();
  expect(limit.enter(clients)).toBe(false);
  limit.close(others);
});

test("the limit of this process is read from the system", () => {
  expect(openFilesMax()).toBeGreaterThan(50);
});
