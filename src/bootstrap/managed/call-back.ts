/**
 * Finds out whether the other members reach this one at a URL. A member cannot tell by itself, because its host name may
 * resolve only on its own machine.
 */
import { type Static, Type } from "@sinclair/typebox";
import { HexId } from "../../member/requests/peer-json";
import type { NodeIo } from "./io";
import { HelloShape } from "./messages";
import { ask, type Contacts } from "./survey";

const helloTimeoutMs = 2_000;

/** The process that responded at the URL, if any did. */
const CallBackShape = Type.Object({ incarnation: Type.Optional(HexId), hello: Type.Optional(HelloShape) });
type CallBack = Static<typeof CallBackShape>;

/** Answers a `call-back` request. */
export function callBack(io: NodeIo, url: string): Promise<CallBack> {
  return ask(io, url, { kind: "hello" }, HelloShape, helloTimeoutMs).then(
    (hello) => ({ incarnation: hello.incarnation, hello }),
    () => ({}),
  );
}

/** True if all members that respond have reached this process at `url`. Undefined if none responds. */
export async function isReachedAt(
  url: string,
  self: { readonly incarnation: string; readonly clusterId: string },
  contacts: Contacts,
  io: NodeIo,
): Promise<boolean | undefined> {
  const { answers } = await contacts.survey(helloTimeoutMs);
  const witnesses = [...answers].filter(
    ([, { cluster, incarnation }]) => cluster?.id === self.clusterId && incarnation !== self.incarnation,
  );
  const reached = await incarnationsAt(
    url,
    witnesses.map(([at]) => at),
    io,
  );
  return reached.length === 0 ? undefined : reached.every((incarnation) => incarnation === self.incarnation);
}

/** Asks each witness to connect to `url`. Returns one entry per response: the incarnation found there, or undefined. */
export async function incarnationsAt(
  url: string,
  witnessUrls: readonly string[],
  io: NodeIo,
): Promise<(string | undefined)[]> {
  return (await callBacksAt(url, witnessUrls, io, 2 * helloTimeoutMs)).map(({ incarnation }) => incarnation);
}

/** Like {@link incarnationsAt}, but returns each witness's whole response. */
export async function callBacksAt(
  url: string,
  witnessUrls: readonly string[],
  io: NodeIo,
  timeoutMs: number,
): Promise<CallBack[]> {
  const outcomes = await Promise.allSettled(
    witnessUrls.map((at) => ask(io, at, { kind: "call-back", url }, CallBackShape, timeoutMs)),
  );
  return outcomes.flatMap((outcome) => (outcome.status === "fulfilled" ? [outcome.value] : []));
}
