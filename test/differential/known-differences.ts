/**
 * Where Keelson and the reference may answer differently, and why. Short on purpose. Each entry has to fit some
 * difference in the regular run; one that fits none any more must go.
 */
import type { Step } from "./steps";

export interface Difference {
  readonly step: Step;
  readonly reference: unknown;
  readonly subject: unknown;
}

interface KnownDifference {
  readonly name: string;
  readonly reason: string;
  fits(difference: Difference): boolean;
}

function field(value: unknown, name: string): unknown {
  return typeof value === "object" && value !== null ? (value as Record<string, unknown>)[name] : undefined;
}

/** A field of an answer over either API; JSON leaves out what is zero and spells names as the proto does. */
function answerField(answer: unknown, name: string): number {
  const body = field(answer, "message") ?? field(answer, "body");
  const jsonName = name.replaceAll(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
  return Number(field(body, name) ?? field(body, jsonName) ?? 0);
}

function answered(answer: unknown): boolean {
  return field(answer, "code") === 0 || field(answer, "status") === 200;
}

function textOf(answer: unknown): string {
  return String(field(answer, "text") ?? field(field(answer, "body"), "message"));
}

function refusedAsCompacted(answer: unknown): boolean {
  return textOf(answer).includes("required revision has been compacted");
}

/** The revision that a HashKV request asked for, when the step is one. */
function hashedRevision(step: Step): bigint | undefined {
  if (step.kind !== "unary" || step.method.name !== "HashKV") return undefined;
  return (step.request as unknown as { revision: bigint }).revision;
}

/** A response without the leases in its keys-only ranges, at any depth of a transaction. */
function withoutLeasesOfKeysOnly(request: unknown, answer: unknown): unknown {
  if (typeof answer !== "object" || answer === null) return answer;
  const { kvs, responses, succeeded } = answer as {
    kvs?: object[];
    responses?: object[];
    succeeded?: boolean;
  };
  if (kvs !== undefined && field(request, "keysOnly") === true)
    return { ...answer, kvs: kvs.map((kv) => ({ ...kv, lease: undefined })) };
  const branch = field(request, succeeded === true ? "success" : "failure") as object[] | undefined;
  if (responses === undefined || branch === undefined) return answer;
  // Each response wraps its value once or twice, depending on the API.
  const unwrapped = (one: unknown): unknown =>
    field(field(one, "response"), "value") ?? Object.values(one as object)[0];
  return {
    ...answer,
    responses: responses.map((one, at) => ({
      kind: field(field(one, "response"), "case") ?? Object.keys(one),
      value: withoutLeasesOfKeysOnly(field(field(branch[at], "request"), "value"), unwrapped(one)),
    })),
  };
}

export const knownDifferences: readonly KnownDifference[] = [
  {
    name: "the lease in a keys-only range",
    reason:
      "etcd 3.7 answers from its index and reports no lease; Keelson reports the key's lease, as etcd 3.6 does",
    fits({ step, reference, subject }) {
      if (step.kind !== "unary" || !answered(reference) || !answered(subject)) return false;
      const [theirs, ours] = [reference, subject].map((answer) =>
        JSON.stringify(
          withoutLeasesOfKeysOnly(step.request, field(answer, "message") ?? field(answer, "body")),
        ),
      );
      return theirs === ours;
    },
  },
  {
    name: "a put in a transaction with two faults",
    reason:
      "when both its lease and the key whose value it keeps are missing, etcd 3.7 names the lease, and 3.6 and Keelson the key",
    fits: ({ step, reference, subject }) =>
      step.kind === "unary" &&
      step.method.name === "Txn" &&
      textOf(reference) === "etcdserver: requested lease not found" &&
      textOf(subject) === "etcdserver: key not found",
  },
  {
    name: "the decoder's own words for malformed protobuf",
    reason: "the text comes from the protobuf library of each server; status and code are compared",
    fits({ step, reference, subject }) {
      if (step.kind !== "raw-grpc") return false;
      if (step.what !== "message cut short" && step.what !== "not protobuf") return false;
      return (
        field(reference, "httpStatus") === field(subject, "httpStatus") &&
        field(reference, "code") === field(subject, "code") &&
        String(field(subject, "text")) !== ""
      );
    },
  },
  {
    name: "the hash at a compacted revision",
    reason:
      "until a restart etcd remembers the hashes that its last ten compactions computed; Keelson knows that of the last " +
      "one, refuses those before it, and hashes what is left when nothing lived at that revision",
    fits({ step, reference, subject }) {
      const asked = hashedRevision(step);
      if (asked === undefined || asked <= 0n || !answered(reference)) return false;
      const remembered =
        answerField(reference, "hashRevision") === Number(asked) &&
        answerField(reference, "compactRevision") < Number(asked);
      const hashed =
        answerField(subject, "hashRevision") === Number(asked) &&
        answerField(subject, "compactRevision") === Number(asked);
      return remembered && (answered(subject) ? hashed : refusedAsCompacted(subject));
    },
  },
  {
    name: "the hash at no revision",
    reason:
      "etcd takes a negative revision literally and hashes nothing, and after a compaction at 0 answers 0 with the " +
      "hash of nothing as well; Keelson takes both as the newest revision, as Range does",
    fits({ step, reference, subject }) {
      const asked = hashedRevision(step);
      if (asked === undefined || asked > 0n || !answered(reference) || !answered(subject)) return false;
      return answerField(reference, "hashRevision") <= 0 && answerField(subject, "hashRevision") > 0;
    },
  },
];
