/** @jsxImportSource #console */
/** The transaction builder page. The user first sees a dry run, and then confirms that same transaction. */
import { toBinary } from "@bufbuild/protobuf";
import { TxnRequestSchema } from "../../../proto/gen/etcd/rpc_pb";
import { isRefusal, refuse } from "../../../base/errors";
import { Problem } from "../../../api/http/problem";
import { confirming } from "../../../service/safeguards/protection";
import { Button } from "../../components/button";
import { Field, Form, SelectField, TextArea, TextInput } from "../../components/form";
import { CommandsSection } from "../../components/values";
import type { Html } from "../../html";
import type { Action, Outcome, Page, PageContent, PageRequest, PostRequest } from "../../page";
import { checkFields } from "../../refusal";
import { plainLine } from "../../../values/visible";
import { StaleNotice } from "./banners";
import { ConfirmationFields, protectedIn, requireConfirmed } from "./confirmations";
import { kubernetesPart } from "../../../bulk/store";
import {
  blankRow,
  commandsOf,
  type FieldName,
  fieldNames,
  isBlank,
  leaseOf,
  operations,
  type Part,
  parts,
  rangeOf,
  requestOf,
  type Row,
  rowsIn,
  rowsMax,
  rowsOf,
  signs,
  slipOf,
  targets,
} from "./txn-draft";
import { dryRun, Results } from "./txn-result";

const words: Readonly<Record<Part, readonly [title: string, help: string]>> = {
  if: ["If", "all conditions are true. A missing key has version 0."],
  success: ["Then", "run these operations atomically."],
  failure: ["Else", "run these operations."],
};

type Slip = ReturnType<typeof slipOf>;

function problemOf({ may, services, call }: PageRequest, row: Row): Slip {
  const slip = slipOf(row);
  if (slip !== undefined) return slip;
  const access = row.part === "if" || row.kind.startsWith("get") ? "read" : "write";
  const { key, rangeEnd } = rangeOf(row);
  if (!may[access](key, rangeEnd))
    return ["key", `You do not have ${access} permission for this key or prefix.`];
  const lease = row.kind === "put" ? leaseOf(row) : 0n;
  return lease === 0n || services.browser.leases.may(lease, "write", call)
    ? undefined
    : ["lease", "The lease does not exist, or you do not have permission to use it."];
}

function RowFields({
  row,
  at,
  focus,
}: {
  readonly row: Row;
  readonly at: number;
  readonly focus: boolean;
}): Html {
  const control = (name: FieldName) => ({
    id: `${row.part}-${at}-${name}`,
    name: `${row.part}-${at}-${name}`,
    value: row[name],
  });
  const field = (name: FieldName, label: string) => ({ label, for: control(name).id });
  const plain = (values: Iterable<string>) => [...values].map((value) => ({ value, text: value }));
  const isCondition = row.part === "if";
  const kinds = isCondition
    ? Object.entries(targets).map(([value, { text }]) => ({ value, text }))
    : plain(operations);
  return (
    <div class={isCondition ? "txn-row condition" : "txn-row operation"}>
      <SelectField
        {...field("kind", isCondition ? "Compare" : "Operation")}
        {...control("kind")}
        options={kinds}
      />
      <Field {...field("key", "Key")}>
        <TextInput {...control("key")} mono autofocus={focus} />
      </Field>
      {isCondition && (
        <SelectField {...field("sign", "Operator")} {...control("sign")} options={plain(signs.keys())} />
      )}
      <Field {...field("value", "Value")}>
        <TextArea {...control("value")} rows={Math.min(8, row.value.split("\n").length)} />
      </Field>
      {!isCondition && (
        <Field {...field("lease", "Lease")}>
          <TextInput {...control("lease")} mono placeholder="none" />
        </Field>
      )}
      <Button
        kind="quiet"
        icon="x"
        name="remove"
        value={`${row.part}-${at}`}
        label={`Remove row ${at + 1} of ${words[row.part][0]}`}
      />
    </div>
  );
}

function contentOf(
  request: PageRequest,
  rows: readonly Row[],
  { above, added }: { readonly above?: Html; readonly added?: Row } = {},
): PageContent {
  return {
    title: "Transaction",
    trail: [{ text: "Keys", href: "/ui/keys" }],
    body: (
      <>
        {above}
        <Form request={request} action="/txn" class="bare txn">
          {/* Enter triggers a form's first button. Without this hidden one, that would be "Remove row". */}
          <button hidden>Dry run</button>
          {parts.map((part) => (
            <fieldset>
              <legend>
                <strong>{words[part][0]}</strong> {words[part][1]}
              </legend>
              {rowsIn(rows, part).map((row, at) => (
                <RowFields row={row} at={at} focus={row === added} />
              ))}
              <Button
                kind="quiet"
                icon="plus"
                name="add"
                value={part}
                reason={rowsIn(rows, part).length < rowsMax ? undefined : `The limit is ${rowsMax} rows.`}
              >
                {part === "if" ? "Add condition" : "Add operation"}
              </Button>
            </fieldset>
          ))}
          <div class="actions">
            <Button kind="primary">Dry run</Button>
            <span class="muted">Nothing is written until you confirm.</span>
          </div>
        </Form>
      </>
    ),
  };
}

export const txnPage: Page = {
  path: "/txn",
  memory: "small",
  section: "txn",
  permission: "read",
  render: (request) => contentOf(request, [blankRow("if"), blankRow("success")]),
};

const guardsOf = (request: PageRequest, rows: readonly Row[]): string[] =>
  protectedIn(request, rows.filter(({ kind }) => kind === "delete prefix").map(rangeOf));

/** Throws if the transaction is invalid. `typed` includes the blank rows, so that its indexes match the form's. */
function requireValid(request: PostRequest, typed: readonly Row[], rows: readonly Row[]): void {
  const { services, call } = request;
  if (rows.length === 0) throw new Problem("unprocessable", "Enter at least one condition or operation.");
  const messages: Record<string, string> = {};
  for (const [at, row] of parts.flatMap((part) => [...rowsIn(typed, part).entries()])) {
    const slip = isBlank(row) ? undefined : problemOf(request, row);
    if (slip !== undefined) messages[`${row.part}-${at}-${slip[0]}`] = slip[1];
  }
  checkFields(messages);
  if (!services.browser.fitsOneStep(0, toBinary(TxnRequestSchema, requestOf(rows)).length))
    throw refuse("requestTooLarge");
  try {
    services.browser.authorizeTxn(requestOf(rows), services.kv.txnOpsMax, call);
  } catch (error) {
    if (!isRefusal(error, "duplicateKey")) throw error;
    throw new Problem("unprocessable", "A branch cannot put a key twice, or both put and delete it.");
  }
}

/** Returns the form with a notice if this member cannot reach a leader. */
async function staleContent(request: PostRequest, rows: readonly Row[]): Promise<PageContent | undefined> {
  if (await request.services.browser.confirm()) return undefined;
  return {
    ...contentOf(request, rows, { above: <StaleNotice request={{ ...request, target: "/ui/txn" }} /> }),
    status: 503,
  };
}

async function dryRunContent(request: PostRequest, rows: readonly Row[]): Promise<PageContent> {
  const guards = guardsOf(request, rows);
  return {
    title: "Run the transaction?",
    body: (
      <div class="stack">
        {await dryRun(request, rows)}
        <Form request={request} action="/txn/run" class="decide">
          {parts.map((part) =>
            rowsIn(rows, part).map((row, at) =>
              fieldNames.map((name) => (
                <input type="hidden" name={`${part}-${at}-${name}`} value={row[name]} />
              )),
            ),
          )}
          <ConfirmationFields guards={guards} />
          <div class="actions">
            <Button kind={rows.some(({ kind }) => kind.startsWith("delete")) ? "danger" : "primary"}>
              Run the transaction
            </Button>
            <button class="button secondary" formaction="/ui/txn" formnovalidate name="edit" value="on">
              Continue editing
            </button>
          </div>
        </Form>
        <CommandsSection of={commandsOf(request, rows, guards)} />
      </div>
    ),
  };
}

async function edited(request: PostRequest): Promise<PageContent> {
  const { form } = request;
  const typed = rowsOf(form);
  const added = parts.map(blankRow).find(({ part }) => part === form.text("add"));
  if (added !== undefined) return contentOf(request, [...typed, added], { added });
  if ((form.text("remove") ?? form.text("edit")) !== undefined) {
    return contentOf(
      request,
      parts.flatMap((part) => rowsIn(typed, part).filter((_, at) => `${part}-${at}` !== form.text("remove"))),
    );
  }
  const rows = typed.filter((row) => !isBlank(row));
  const stale = await staleContent(request, rows);
  if (stale !== undefined) return stale;
  requireValid(request, typed, rows);
  return dryRunContent(request, rows);
}

async function run(request: PostRequest): Promise<Outcome> {
  const { form, services, call } = request;
  const rows = rowsOf(form);
  const stale = await staleContent(request, rows);
  if (stale !== undefined) return { kind: "page", content: stale };
  requireValid(request, rows, rows);
  const guards = guardsOf(request, rows);
  requireConfirmed(form, { guards });
  const answer = await services.kv.txnResponse(requestOf(rows), confirming(call, guards));
  const isSecret = rows.some(({ key }) => kubernetesPart(Buffer.from(key)) === "secret");
  const keys = plainLine(Buffer.from([...new Set(rows.map(({ key }) => key))].join(", ")), 120);
  return {
    kind: "done",
    to: "/ui/txn",
    command: isSecret
      ? "# Omitted: the transaction involves Kubernetes Secrets"
      : commandsOf(request, rows, guards)[0]!.text,
    notice: {
      tone: answer.succeeded ? "ok" : "warn",
      text: `The “${answer.succeeded ? "Then" : "Else"}” branch ran at revision ${answer.header!.revision}: ${keys}`,
      body: <Results rows={rows} answer={answer} />,
    },
  };
}

export const txnActions: readonly Action[] = [
  {
    path: "/txn",
    memory: "large",
    section: "txn",
    permission: "read",
    readOnly: true,
    run: async (request) => ({ kind: "page", content: await edited(request) }),
  },
  // Read permission is enough for a read-only transaction. The store checks each operation.
  { path: "/txn/run", memory: "large", section: "txn", permission: "read", run, review: edited },
];
