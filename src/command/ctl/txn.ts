/** `txn`: reads comparisons and requests from standard input. */
import type { MessageInitShape } from "@bufbuild/protobuf";
import type { CompareSchema, RequestOpSchema, ResponseOp } from "../../proto/gen/etcd/rpc_pb";
import { bytesOf } from "../framework/byte-text";
import { paint, printLines } from "../framework/output";
import { Failure } from "../framework/failure";
import { etcdConventions } from "./common";
import { keyCommands } from "./key-commands";
import { exit } from "./failure";
import { parseInteger, unquote } from "../framework/go-text";
import { CommandLine } from "../framework/command-line";
import {
  confirmation,
  deleteRequest,
  deleteView,
  putRequest,
  putView,
  rangeRequest,
  rangeView,
} from "./keys";
import { fieldLines } from "./printer";
import type { Session } from "./session";
import { nextLine, wordsOf } from "./typed-lines";

type Comparison = MessageInitShape<typeof CompareSchema>;
export type Operation = MessageInitShape<typeof RequestOpSchema>;

/** `operators` and `targets` are in the order of etcd's enums `CompareResult` and `CompareTarget`. */
const operators = ["=", ">", "<", "!="];
const targets = [
  { names: ["version", "ver"], field: "version" },
  { names: ["create", "c"], field: "createRevision" },
  { names: ["mod", "m"], field: "modRevision" },
  { names: ["value", "val"], field: "value" },
  { names: ["lease"], field: "lease" },
] as const;

export function putOperation(value: ReturnType<typeof putRequest>): Operation {
  return { request: { case: "requestPut", value } };
}

export function deleteOperation(value: Awaited<ReturnType<typeof deleteRequest>>): Operation {
  return { request: { case: "requestDeleteRange", value } };
}

function comparisonOf(line: string): Comparison {
  const malformed = (why: string) => new Failure(exit.input, `malformed comparison: ${line}${why}`);
  const found = /^([^(]*)\(\s*("(?:\\.|[^\\"])*"|`[^`]*`)\)\s+(\S+)\s+("(?:\\.|[^\\"])*"|`[^`]*`)/s.exec(
    line,
  );
  const [key, operand] = found === null ? [] : [unquote(found[2]!), unquote(found[4]!)];
  if (found === null || key === undefined || operand === undefined)
    throw malformed('; expected a form such as mod("key") > "0"');
  const target = targets.findIndex(({ names }) => names.some((name) => name === found[1]));
  if (target < 0) throw malformed(` (unknown target ${found[1]})`);
  const result = operators.indexOf(found[3]!);
  if (result < 0) throw malformed(`; the operators are ${operators.join(" ")}`);
  const { field } = targets[target]!;
  const common = { key: bytesOf(key), target, result };
  if (field === "value") return { ...common, targetUnion: { case: field, value: bytesOf(operand) } };
  const value = parseInteger(
    operand,
    field === "lease" ? 16 : 10,
    "Int",
    () => new Failure(exit.input, `invalid txn compare request: ${line}`),
  );
  return { ...common, targetUnion: { case: field, value } };
}

async function operationOf(text: string): Promise<Operation> {
  const words = wordsOf(text);
  if (words.length < 2) throw new Failure(exit.input, `invalid txn compare request: ${text}`);
  const invalid = new Failure(exit.input, `invalid txn request: ${text}`);
  let line: CommandLine;
  try {
    line = new CommandLine({ commands: keyCommands, conventions: etcdConventions }, words).finished();
  } catch {
    throw invalid;
  }
  const name = line.isOn("help") ? undefined : line.path[0];
  if (name === "get") return { request: { case: "requestRange", value: rangeRequest(line) } };
  if (name === "put") return putOperation(putRequest(line));
  if (name === "del" && line.given("confirm") !== undefined)
    throw new Failure(exit.input, "--confirm must be passed to txn, not to an individual request");
  if (name === "del") return deleteOperation(await deleteRequest(line));
  throw invalid;
}

function viewsOf(session: Session, { response }: ResponseOp): { simple(): string[]; fields(): string[] }[] {
  if (response.case === "responseRange") return [rangeView(session, response.value)];
  if (response.case === "responsePut") return [putView(session, response.value)];
  return response.case === "responseDeleteRange" ? [deleteView(session, response.value)] : [];
}

export async function txn(session: Session): Promise<void> {
  session.exactly(0, "txn command does not accept argument");
  await session.client();
  const section = async <Item>(prompt: string, read: (line: string) => Item | Promise<Item>) => {
    if (session.line.isOn("interactive")) printLines([prompt]);
    const items: Item[] = [];
    for (let line = await nextLine("EOF"); line !== ""; line = await nextLine("EOF"))
      items.push(await read(line));
    return items;
  };
  const request = {
    compare: await section("compares:", comparisonOf),
    success: await section("success requests (get, put, del):", operationOf),
    failure: await section("failure requests (get, put, del):", operationOf),
  };
  if (session.line.isOn("dry-run")) {
    const { succeeded } = await session.call("txn", { compare: request.compare });
    return session.show({
      json: { dryRun: true, succeeded },
      simple: () => [
        `The ${succeeded ? "success" : "failure"} requests would run`,
        "Dry run: nothing was changed",
      ],
    });
  }
  const message = await session.call("txn", request, {
    ...session.noDeadline,
    ...confirmation(session.line),
  });
  const views = message.responses.flatMap((response) => viewsOf(session, response));
  session.show({
    message,
    simple: () => [
      message.succeeded ? paint("green", "SUCCESS") : paint("red", "FAILURE"),
      ...views.flatMap((view) => ["", ...view.simple()]),
    ],
    fields: () => [
      ...session.headerFields(message),
      ...fieldLines({ Succeeded: message.succeeded }),
      ...views.flatMap((view) => view.fields()),
    ],
  });
}
