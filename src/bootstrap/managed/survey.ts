/** Finds the peers and asks each of them what its volume holds. */
import type { Static, TSchema } from "@sinclair/typebox";
import { messageOf } from "../../base/errors";
import { printable } from "../../member/managed/admission";
import type { Waiting } from "../../member/managed/protocol";
import { decodeJson, encodeJson } from "../../member/requests/peer-json";
import type { Clock } from "../../base/ports";
import type { NodeIo } from "./io";
import { type Hello, HelloShape, type ManagedRequest } from "./messages";

/** More addresses than this are a mistake in `--peers`. */
const urlsMax = 128;

export interface Survey {
  /** The result of discovery. */
  readonly discovered: readonly string[];
  /** Why discovery failed. */
  readonly problem: string | undefined;
  readonly answers: ReadonlyMap<string, Hello>;
  /** Why each of the other URLs did not answer. */
  readonly failures: ReadonlyMap<string, string>;
}

export interface SurveyPlan {
  /** Limits discovery, and then the requests. */
  readonly timeoutMs: number;
  /** Asked in addition to the discovered URLs. */
  readonly urls?: readonly string[];
  readonly memberId?: string | undefined;
}

export async function survey(io: NodeIo, { timeoutMs, urls = [], memberId }: SurveyPlan): Promise<Survey> {
  let discovered: readonly string[] = [];
  let problem: string | undefined;
  try {
    const found = new Set(await within(io.clock, timeoutMs, io.discover()));
    if (found.size > urlsMax) problem = `found ${found.size} addresses (limit: ${urlsMax})`;
    else discovered = [...found].sort();
  } catch (error) {
    problem = messageOf(error);
  }
  const answers = new Map<string, Hello>();
  const failures = new Map<string, string>();
  const request: ManagedRequest = memberId === undefined ? { kind: "hello" } : { kind: "hello", memberId };
  const asked = [...new Set([...discovered, ...urls])].map(async (url) => {
    try {
      answers.set(url, await ask(io, url, request, HelloShape, timeoutMs));
    } catch (error) {
      failures.set(url, printable(messageOf(error)));
    }
  });
  await Promise.all(asked);
  const byUrl = <Value>(map: Map<string, Value>) => new Map([...map].sort(([a], [b]) => (a < b ? -1 : 1)));
  return { discovered, problem, answers: byUrl(answers), failures: byUrl(failures) };
}

export async function ask<Shape extends TSchema>(
  io: NodeIo,
  url: string,
  request: ManagedRequest,
  shape: Shape,
  timeoutMs: number,
): Promise<Static<Shape>> {
  return decodeJson(
    shape,
    await within(io.clock, timeoutMs, io.request(url, encodeJson(request), timeoutMs)),
  );
}

/** Undefined if discovery worked and all peers answered. */
export function incompleteness({ discovered, problem, failures }: Survey): Waiting | undefined {
  if (problem !== undefined) return { reason: "discovery", message: `cannot resolve --peers: ${problem}` };
  if (discovered.length === 0)
    return { reason: "discovery", message: "--peers does not resolve to any address" };
  if (failures.size === 0) return undefined;
  const list = [...failures].map(([url, why]) => `${url} (${why})`).join(", ");
  return {
    reason: "unreachable",
    message: `no response from ${list}; an unreachable member may have the cluster's data`,
  };
}

async function within<Result>(clock: Clock, timeoutMs: number, work: Promise<Result>): Promise<Result> {
  const { promise, reject } = Promise.withResolvers<never>();
  const cancel = clock.after(timeoutMs, () => reject(new Error("timed out")));
  try {
    return await Promise.race([work, promise]);
  } finally {
    cancel();
  }
}
