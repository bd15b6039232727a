import { expect, test } from "bun:test";
import { Cancelable } from "../../api/cancelable";
import type { Answer, BodyWriter } from "../../api/http/answer";
import { ListSlots } from "./list-slots";

const stalled: BodyWriter = { write: () => false, drained: () => new Promise(() => {}), over: false };
const list = async (): Promise<Answer> => ({ status: 200, headers: {}, body: (writer) => writer.drained() });
const send = ({ body }: Answer) => (body as (writer: BodyWriter) => Promise<void>)(stalled);

test("a client that reads nothing is disconnected only when another list waits for its slot", async () => {
  const slots = new ListSlots(1, 5);
  const first = send(await slots.answer(new Cancelable(), list)).catch(String);
  expect(await Promise.race([first, Bun.sleep(30)])).toBeUndefined();
  expect((await slots.answer(new Cancelable(), list)).status).toBe(200);
  expect(await first).toContain("too many requests");
});

test("a slot is freed by an error, and by a client that leaves before the body is sent", async () => {
  const slots = new ListSlots(1);
  await expect(slots.answer(new Cancelable(), () => Promise.reject(new Error("no")))).rejects.toThrow("no");
  const exchange = new Cancelable();
  await slots.answer(exchange, list);
  const next = slots.answer(new Cancelable(), list);
  expect(await Promise.race([next, Bun.sleep(5)])).toBeUndefined();
  exchange.cancel();
  expect((await next).status).toBe(200);
});
