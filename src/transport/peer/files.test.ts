import { afterEach, describe, expect, test } from "bun:test";
import { createServer } from "node:net";
import { slowTest } from "../../../test/tools/slow-test";
import { pieceQuery, readPieceRequest } from "./files";
import { pieceBytesMax } from "./limits";
import { TestMember, type TestMemberOptions } from "./test-support";
import { until } from "../../../test/tools/until";
import { ignorePausesInEachTest } from "../../../test/tools/pauses";

ignorePausesInEachTest();

const members: TestMember[] = [];

afterEach(async () => {
  await Promise.all(members.splice(0).map((member) => member.transport.close()));
});

async function pair(offers: TestMemberOptions["handler"]): Promise<[TestMember, TestMember]> {
  const one = await TestMember.open(1n);
  const two = await TestMember.open(2n, offers === undefined ? {} : { handler: offers });
  members.push(one, two);
  one.start(two);
  two.start(one);
  await until("both are connected", () => one.connected(two) && two.connected(one));
  return [one, two];
}

/** A file in which every four bytes contain their own position. */
function fileOf(bytes: number): Buffer {
  const file = Buffer.alloc(bytes);
  for (let at = 0; at + 4 <= bytes; at += 4) file.writeUInt32LE(at, at);
  return file;
}

const piecesOf = (file: Buffer) => ({
  readPiece: (_from: bigint, name: string, offset: number, bytesMax: number) =>
    name === "state-7 copy"
      ? Promise.resolve(file.subarray(offset, offset + bytesMax))
      : Promise.reject(new Error(`there is no file ${name}`)),
});

describe("file chunks", () => {
  test("are served from any offset, but not past the end", async () => {
    const file = fileOf(1000);
    const [one] = await pair(piecesOf(file));
    const piece = (offset: number, bytes: number) =>
      one.transport.fetchPiece(2n, "state-7 copy", offset, bytes);
    expect(await piece(0, 100)).toEqual(file.subarray(0, 100));
    expect(await piece(990, 100)).toEqual(file.subarray(990));
    expect(await piece(1000, 100)).toHaveLength(0);
    await expect(one.transport.fetchPiece(2n, "another", 0, 1)).rejects.toThrow("there is no file another");
    await expect(one.transport.fetchPiece(9n, "another", 0, 1)).rejects.toThrow("9 is not a member");
    expect(await piece(4, 4)).toEqual(file.subarray(4, 8));
  });

  test("are limited to the size of one response", async () => {
    const file = fileOf(pieceBytesMax + 100);
    const [one] = await pair(piecesOf(file));
    const piece = await one.transport.fetchPiece(2n, "state-7 copy", 0, pieceBytesMax + 100);
    expect(piece.length).toBe(pieceBytesMax);
  });

  slowTest("of 100 MB are transferred without delaying heartbeats", async () => {
    const file = fileOf(100 * 1024 ** 2);
    let pieces = 0;
    const [one, two] = await pair({
      readPiece(_from, _name, offset, bytesMax) {
        // Send the heartbeat in the next event-loop turn, after the transfer of the piece has started.
        const heartbeat = two.heartbeat(one, ++pieces);
        setImmediate(() => two.transport.send([heartbeat]));
        return Promise.resolve(file.subarray(offset, offset + bytesMax));
      },
    });
    for (let offset = 0; offset < file.length; offset += pieceBytesMax) {
      const piece = await one.transport.fetchPiece(2n, "state-7 copy", offset, pieceBytesMax);
      expect(file.subarray(offset, offset + pieceBytesMax).equals(piece)).toBe(true);
      expect(one.rounds).toHaveLength(pieces);
    }
    expect(pieces).toBe(25);
  });

  test("resume after a lost connection", async () => {
    const file = fileOf(4 * 1024 ** 2);
    const [one, two] = await pair(piecesOf(file));
    const first = await one.transport.fetchPiece(2n, "state-7 copy", 0, 1024 ** 2);
    const port = new URL(two.url).port;
    await two.transport.close();
    members.splice(members.indexOf(two), 1);
    await expect(one.transport.fetchPiece(2n, "state-7 copy", first.length, 1024)).rejects.toThrow(
      "member 2",
    );
    const again = await TestMember.open(2n, {
      listenUrl: `http://127.0.0.1:${port}`,
      incarnation: 2n,
      handler: piecesOf(file),
    });
    members.push(again);
    again.start(one);
    const rest = await one.transport.fetchPiece(2n, "state-7 copy", first.length, 3 * 1024 ** 2);
    expect(Buffer.concat([first, rest]).equals(file)).toBe(true);
  });

  test("are requested at the next peer URL if the wrong member or none responds", async () => {
    const file = fileOf(100);
    const one = await TestMember.open(1n);
    const two = await TestMember.open(2n, { handler: piecesOf(file) });
    const three = await TestMember.open(3n);
    members.push(one, two, three);
    const closing = createServer((socket) => void socket.destroy());
    await new Promise<void>((resolve) => closing.listen(0, "127.0.0.1", resolve));
    const { port } = closing.address() as { port: number };
    one.start({ id: 2n, peerUrls: [three.url, `http://127.0.0.1:${port}`, two.url] });
    two.start(one);
    three.start(one);
    const ask = () => one.transport.fetchPiece(2n, "state-7 copy", 0, 100).catch(() => undefined);
    const answers = [await ask(), await ask(), await ask()];
    closing.close();
    expect(answers).toEqual([undefined, undefined, file]);
  });

  test("that are queued stay pending, and fail when the member does", async () => {
    const { promise: turn, resolve } = Promise.withResolvers<Uint8Array>();
    let asked = 0;
    const [one, two] = await pair({
      readPiece: () => {
        asked++;
        return turn;
      },
    });
    const pieces = Array.from({ length: 6 }, () =>
      one.transport.fetchPiece(2n, "a", 0, 10).catch((error: Error) => error.message),
    );
    await until("they are asked for", () => asked === 4);
    expect(await Promise.race(pieces)).toContain("not-ready");
    resolve(Buffer.from("late"));
    const answers = await Promise.all(pieces);
    expect(answers.filter((one) => typeof one !== "string").map(String)).toEqual(Array(4).fill("late"));
    const never = one.transport.fetchPiece(2n, "a", 0, 1).catch((error: Error) => error.message);
    // "late" is longer than one byte, so the member that has the file sends an error.
    expect(await never).toContain("longer than requested");
    await two.transport.close();
    members.splice(members.indexOf(two), 1);
  });
});

test("a chunk request round-trips, and malformed ones are rejected", () => {
  const question = { name: "a b/ü&=%", offset: Number.MAX_SAFE_INTEGER, bytesMax: 17 };
  expect(readPieceRequest(pieceQuery(question))).toEqual(question);
  for (const wrong of [
    "",
    "name=a&offset=0",
    "name=&offset=0&bytes=1",
    "name=a&offset=-1&bytes=1",
    "name=a&offset=0&bytes=0",
    "name=a&offset=1e3&bytes=1",
    "name=a&offset=9007199254740992&bytes=1",
    `name=${"x".repeat(513)}&offset=0&bytes=1`,
  ]) {
    expect(readPieceRequest(wrong)).toBeUndefined();
  }
});
