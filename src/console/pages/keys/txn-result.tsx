/** @jsxImportSource #console */
/** Renders the dry run of a transaction, and the results of a real run. */
import { create } from "@bufbuild/protobuf";
import { hex16 } from "../../../base/ids";
import type { KeyValue } from "../../../proto/gen/etcd/kv_pb";
import { type RangeResponse, type TxnResponse, TxnRequestSchema } from "../../../proto/gen/etcd/rpc_pb";
import { State } from "../../components/state";
import { Table } from "../../components/table";
import { Bytes } from "../../components/values";
import type { Child, Html } from "../../html";
import type { PageRequest } from "../../page";
import { plural } from "../../../base/text/format";
import { briefDifferences } from "./difference";
import { kubernetesPart } from "../../../bulk/store";
import { compareOf, getOf, leaseOf, rangeOf, type Row, rowsIn, type TargetName, targets } from "./txn-draft";
import { OverQuota } from "./write";
import { RollbackWarning } from "../rollbacks";

type Step = readonly [row: Row, result: Child];

function Steps({ caption, steps }: { readonly caption: string; readonly steps: readonly Step[] }): Html {
  const text = ({ part, kind, key, sign, value }: Row): Html => (
    <>
      {part === "if" ? `${targets[kind as TargetName].text} of ` : `${kind} `}
      <Bytes of={Buffer.from(key)} />
      {part === "if" && [` ${sign} `, <Bytes of={Buffer.from(value)} />]}
    </>
  );
  return (
    <Table
      caption={caption}
      class="stacked txn-steps"
      rows={steps}
      empty="This branch has no operations."
      columns={[
        { head: "Step", names: true, cell: ([row]) => text(row) },
        { head: "Result", bare: true, cell: ([, result]) => result },
      ]}
    />
  );
}

const valueOf = ({ key, value }: KeyValue): Child =>
  kubernetesPart(key) === "secret" ? "Secret (hidden)" : <Bytes of={value} bytesMax={80} />;

function found(verb: string, { count, kvs, more }: RangeResponse): Html {
  return (
    <>
      {`${verb} ${plural(Number(count), "key")}`}
      <ul>
        {kvs.map((kv) => (
          <li>
            <Bytes of={kv.key} /> <span class="muted">{valueOf(kv)}</span>
          </li>
        ))}
        {more && <li>…</li>}
      </ul>
    </>
  );
}

function overlaps(a: Row, b: Row): boolean {
  const covers = (outer: Row, inner: Row): boolean =>
    outer.kind.endsWith("prefix") && inner.key.startsWith(outer.key);
  return a.key === b.key || covers(a, b) || covers(b, a);
}

/** Evaluates each condition and reads each key in one read-only transaction. */
export async function dryRun(request: PageRequest, rows: readonly Row[]): Promise<Html> {
  const { services, call, may } = request;
  const conditions = rowsIn(rows, "if");
  const readable = rows.filter((row) => may.read(rangeOf(row).key, rangeOf(row).rangeEnd));
  const checks = conditions.map((row) => ({
    request: { case: "requestTxn" as const, value: { compare: [compareOf(row)] } },
  }));
  const { header, responses } = await services.kv.txnResponse(
    create(TxnRequestSchema, { success: [...readable.map(getOf), ...checks] }),
    call,
  );
  const read = new Map(readable.map((row, at) => [row, responses[at]!.response.value as RangeResponse]));
  const holds = responses
    .slice(readable.length)
    .map(({ response }) => (response.value as TxnResponse).succeeded);
  const steps = conditions.map((row, at): Step => {
    const [kv] = read.get(row)!.kvs;
    const name = row.kind as TargetName;
    const now =
      kv === undefined
        ? "the key does not exist"
        : [
            "actual value is ",
            name === "value" ? valueOf(kv) : name === "lease" ? hex16(kv.lease) : kv[name],
          ];
    return [
      row,
      <>
        <State tone={holds[at] ? "ok" : "warn"}>{holds[at] ? "True" : "False"}</State>: {now}
      </>,
    ];
  });
  const succeeds = !holds.includes(false);
  const branch = rowsIn(rows, succeeds ? "success" : "failure");
  const brief = briefDifferences();
  for (const [at, row] of branch.entries()) {
    const range = read.get(row);
    if (range === undefined)
      steps.push([row, "No preview: you have write permission but not read permission"]);
    else if (row.kind === "put") {
      const [kv] = range.kvs;
      const loses = kv !== undefined && kv.lease !== 0n && row.lease === "";
      steps.push([
        row,
        [
          kv === undefined ? "Creates the key" : `Writes version ${kv.version + 1n}`,
          loses && " and detaches the lease",
          <div>{await brief(Buffer.from(row.key), kv?.value, Buffer.from(row.value))}</div>,
        ],
      ]);
    } else {
      const follows = branch
        .slice(0, at)
        .some((other) => !other.kind.startsWith("get") && overlaps(other, row));
      steps.push([
        row,
        found(
          follows
            ? "Depends on earlier operations in this branch. Currently matches"
            : row.kind.startsWith("get")
              ? "Returns"
              : row.kind === "delete prefix"
                ? "Deletes all keys that match when it runs. Currently matches"
                : "Deletes",
          range,
        ),
      ]);
    }
  }
  const writes = branch.filter(({ kind }) => !kind.startsWith("get"));
  const puts = writes
    .filter(({ kind }) => kind === "put")
    .map((row) => ({
      key: Buffer.from(row.key),
      value: Buffer.from(row.value),
      lease: leaseOf(row),
      base: undefined,
    }));
  // Skip the quota forecast if there are deletions: it cannot account for the space that they free.
  const overQuota = puts.length === writes.length ? await services.quotas.forecast(puts, call) : undefined;
  const isWritten = (key: string): boolean =>
    writes.some((row) => overlaps(row, { ...row, kind: "get", key: Buffer.from(key, "latin1").toString() }));
  return (
    <>
      {overQuota !== undefined && <OverQuota of={overQuota} />}
      <RollbackWarning request={request} affects={isWritten} />
      <p role="status">{`At revision ${header!.revision}, the “${succeeds ? "Then" : "Else"}” branch would run. Nothing was written. The conditions are evaluated again when you run the transaction.`}</p>
      <Steps caption="Dry run results" steps={steps} />
    </>
  );
}

export function Results({
  rows,
  answer: { succeeded, responses },
}: {
  readonly rows: readonly Row[];
  readonly answer: TxnResponse;
}): Html {
  const steps = rowsIn(rows, succeeded ? "success" : "failure").map((row, at): Step => {
    const { response } = responses[at]!;
    if (response.case === "responseRange") return [row, found("Returned", response.value)];
    return [
      row,
      response.case === "responseDeleteRange"
        ? `Deleted ${plural(Number(response.value.deleted), "key")}`
        : "Written",
    ];
  });
  return <Steps caption="Results" steps={steps} />;
}
