/** @jsxImportSource #console */
/**
 * Edits a value: a form, a preview of the difference, and a write that only succeeds if nobody has changed
 * the key in the meantime.
 */
import type { KeyValue } from "../../../proto/gen/etcd/kv_pb";
import { hex16 } from "../../../base/ids";
import { Problem } from "../../../api/http/problem";
import { base64UrlDecode } from "../../../api/http/raw-target";
import { Disclosure, NoticeBox, Section } from "../../components/boxes";
import { Button, CancelButton, LinkButton } from "../../components/button";
import { DiffView } from "../../components/content";
import { Checkbox, Field, Form, Hidden, TextArea, TextField } from "../../components/form";
import { Bytes, type Command, Commands, CommandsSection } from "../../components/values";
import type { Html } from "../../html";
import type { Action, Outcome, Page, PageContent, PageRequest, PostRequest } from "../../page";
import { address } from "../../query";
import { countOf, plural } from "../../../base/text/format";
import { editableText, lineEndsOf, valueOfText } from "../../values/edited-text";
import type { BrokenSyntax } from "../../../values/broken-syntax";
import { checkSyntax, lineDiff } from "../../../values/value-work";
import { fieldText, plainLine } from "../../../values/visible";
import { RegistryWarning, StaleNotice } from "./banners";
import { commands, ctl, curlKey } from "./commands";
import { faultText, Numbered, SyntaxWarning } from "./editor";
import { titleOf, trailOf } from "./key";
import {
  base64Url,
  formBytes,
  keyHref,
  keyOf,
  keyTooLong,
  linkedBytesMax,
  parameter,
  queryBytes,
} from "./list-url";
import { getKey, guarded, kubernetesPart, putOp, unchanged } from "../../../bulk/store";
import { create } from "@bufbuild/protobuf";
import { isRefusal } from "../../../base/errors";
import { PutRequestSchema } from "../../../proto/gen/etcd/rpc_pb";
import { planVersion, releasedLockText, withoutLeaseWarning } from "../../../service/write-back/revert";
import type { Step } from "../../../service/write-back/step";
import { planStep } from "../../../bulk/rewrites";
import { isAtomic, writeAtomically } from "../../../bulk/write-job";
import type { WritePlan } from "../../../bulk/write-plan";
import { Watchers } from "../../components/watchers";
import { changesKey, forReaders, writesSome } from "./rights";
import { carryOut, scriptOf, wayBackScript } from "./write";

/** Enough for a value of 1 MiB in base64, or as text in which every byte is escaped. */
const formBytesMax = 8 * 1024 * 1024;
const postsValue = { section: "keys", permission: "write", bodyBytesMax: formBytesMax } as const;
const valueInFile = "with the value in a file named “value”";
const uploadLabel = "Upload a file instead";

/** The content of the form: a new value for a key. */
interface Draft {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  /** The mod revision of the key when the form was opened. 0 if it did not exist. */
  readonly base: bigint;
  readonly keepLease: boolean;
  readonly hasRollback: boolean;
  /** The earlier version, if the form restores one. */
  readonly old: KeyValue | undefined;
}

export const editKey: Page = {
  path: "/key/edit",
  memory: "large",
  ...forReaders,
  allows: changesKey,
  async render(request): Promise<PageContent> {
    const { services, query } = request;
    const key = keyOf(query);
    const fresh = await services.browser.confirm();
    const { kv } = await getKey(request, key);
    if (kubernetesPart(key) === "secret" && kv !== undefined && !query.has("show")) {
      return {
        title: `Edit ${titleOf(key)}`,
        trail: trailOf(key),
        body: (
          <NoticeBox tone="warn" title="Editing reveals the value of this Kubernetes Secret">
            <div class="actions">
              <LinkButton href={keyHref(key, "/edit", { show: true })}>Show and edit Secret</LinkButton>
              <LinkButton href={keyHref(key)} kind="quiet">
                Back to key
              </LinkButton>
            </div>
          </NoticeBox>
        ),
      };
    }
    return editContent(request, key, kv, fresh);
  },
};

/** The form with the current value of a key, or with a draft that was already typed. */
function editContent(
  request: PageRequest,
  key: Uint8Array,
  kv: KeyValue | undefined,
  fresh: boolean,
  draft?: Draft,
  broken?: BrokenSyntax,
): PageContent {
  const shown = editableText(draft?.value ?? kv?.value ?? new Uint8Array(0));
  // Keep the mod revision from when editing began, so that any later write to the key is detected as a conflict.
  const base = draft?.base ?? kv?.modRevision ?? 0n;
  // Hidden fields for detecting conflicts. They hold the key, and the mod revision that it had when editing began.
  const target = { k64: base64Url(key), base };
  const exists = kv !== undefined;
  return {
    title: exists ? `Edit ${titleOf(key)}` : `Create ${titleOf(key)}`,
    trail: trailOf(key),
    body: (
      <>
        {!fresh && <StaleNotice request={request} />}
        <RegistryWarning keys={[key]} />
        <p class="whole-key">
          <Bytes of={key} bytesMax={4_096} />
        </p>
        {shown.editable ? (
          <Form request={request} action="/key/preview" class="editor">
            <Hidden fields={target} />
            <input type="hidden" name="line-ends" value={shown.lineEnds} />
            <Field
              label="Value"
              for="value"
              help={lineEndsHelp(shown.lineEnds)}
              problem={broken && `Invalid ${broken.format} at ${faultText(broken)}`}
            >
              <Numbered fault={broken}>
                <TextArea
                  id="value"
                  name="value"
                  value={shown.text}
                  rows={Math.min(28, Math.max(8, shown.text.split("\n").length + 1))}
                  invalid={broken !== undefined}
                  autofocus
                />
              </Numbered>
            </Field>
            <Options kv={kv} draft={draft} />
            <div class="actions">
              <Button kind="primary">Review change</Button>
              <kbd class="needs-script wide-only">Ctrl Enter</kbd>
              <CancelButton href={keyHref(key)} />
            </div>
          </Form>
        ) : (
          <NoticeBox tone="warn" title="This value cannot be edited as text">
            <p>{`${shown.reason} Download it, edit it with a binary-safe tool, and upload the result.`}</p>
            <div class="actions">
              <LinkButton href={keyHref(key, "/value")} icon="download" download>
                Download
              </LinkButton>
            </div>
          </NoticeBox>
        )}
        <div class="section">
          <Disclosure summary={uploadLabel} open={!shown.editable}>
            <Form request={request} action="/key/preview" upload>
              <Hidden fields={target} />
              <Field label="File" for="file" help="The contents of the file are stored unchanged.">
                <input id="file" name="file" type="file" required aria-describedby="file-help" />
              </Field>
              <Options kv={kv} draft={draft} />
              <Button>Review upload</Button>
            </Form>
          </Disclosure>
        </div>
        <CommandsSection of={[ctl(request, "edit", key)]} />
      </>
    ),
  };
}

function lineEndsHelp(lineEnds: string): string {
  return lineEnds === "crlf"
    ? "Saved exactly as entered, including leading and trailing blank lines. CRLF line endings are preserved."
    : "Saved exactly as entered, including leading and trailing blank lines, with LF line endings.";
}

/** The checkbox for the rollback is on the preview, so the editor only passes that choice on. */
function Options({
  kv,
  draft,
}: {
  readonly kv?: KeyValue | undefined;
  readonly draft: Draft | undefined;
}): Html {
  return (
    <>
      {draft?.hasRollback === true && <input type="hidden" name="way-back" value="on" />}
      {kv !== undefined && kv.lease !== 0n && (
        <Checkbox name="keep-lease" checked={draft?.keepLease ?? true}>
          Keep the key attached to lease <code>{hex16(kv.lease)}</code>, so that it expires with the lease
        </Checkbox>
      )}
    </>
  );
}

export const newKey: Page = {
  path: "/key/new",
  memory: "large",
  ...forReaders,
  allows: writesSome,
  render: (request) => newContent(request, queryBytes(request.query, "prefix") ?? new Uint8Array(0)),
};

function newContent(
  request: PageRequest,
  prefix: Uint8Array,
  wrong?: { readonly problem: string; readonly key: string; readonly value: string },
): PageContent {
  const start = fieldText(prefix);
  return {
    title: "New key",
    trail: [{ text: "Keys", href: address("/ui/keys", parameter("prefix", prefix)) }],
    ...(wrong === undefined ? {} : { status: 422 }),
    body: (
      <>
        {start === undefined && (
          <NoticeBox tone="warn" title="This prefix contains bytes that cannot be entered as text">
            <p>
              To create keys under it, use the REST API at <code>/api/v1/kv64/</code>.
            </p>
          </NoticeBox>
        )}
        <Form request={request} action="/key/preview" class="editor">
          <Hidden fields={{ new: "1", "line-ends": "lf" }} />
          <TextField
            label="Key"
            name="key"
            help="The full key, including its prefix. Slashes separate levels."
            problem={wrong?.problem}
            mono
            width={60}
            value={wrong?.key ?? start ?? ""}
            required
            autofocus
            autocomplete="on"
          />
          <Field label="Value" for="value" help="Saved exactly as entered, with LF line endings.">
            <Numbered>
              <TextArea id="value" name="value" value={wrong?.value ?? ""} rows={8} />
            </Numbered>
          </Field>
          <div class="actions">
            <Button kind="primary">Review new key</Button>
          </div>
        </Form>
      </>
    ),
  };
}

/** Reads the draft from a form. To restore a value, the form names its revision, because it may be too large to send. */
async function draftOf(request: PostRequest): Promise<Draft> {
  const { form } = request;
  const key = formBytes(form, "k") ?? form.bytes("key");
  if (key === undefined || key.length === 0)
    throw new Problem("empty-key", "The form does not specify a key.");
  if (key.length > linkedBytesMax) throw keyTooLong();
  const [base = "0", rev] = [form.text("base"), form.text("rev")];
  if (![base, rev ?? "0"].every((text) => /^\d{1,18}$/.test(text)))
    throw new Problem("bad-body", "The form does not specify a valid revision.");
  const coded = form.text("value64");
  const file = form.file("file");
  const text = form.bytes("value");
  const old = rev === undefined ? undefined : (await getKey(request, key, Number(rev))).kv;
  const value =
    rev !== undefined
      ? old?.value
      : coded !== undefined
        ? base64UrlDecode(coded)
        : (file?.bytes ?? (text && valueOfText(text, lineEndsOf(form.text("line-ends")))));
  if (value === undefined) throw new Problem("bad-body", "The form does not contain a value.");
  const isOn = (name: string) => form.text(name) !== undefined;
  const options = { keepLease: isOn("keep-lease"), hasRollback: isOn("way-back") };
  return { key, value, old, base: BigInt(base), ...options };
}

/** Plans the restore of an old version. Throws a Problem if a rule forbids it. */
export async function planOfVersion(
  request: PageRequest,
  old: KeyValue,
  base: bigint,
): Promise<WritePlan & Pick<Step, "dropsLease">> {
  const step = await planVersion(old, base, request.services.browser.storeOf(request.call));
  const plan = await planStep(request, step);
  const refusal = step.skip === "lock" ? releasedLockText : plan.objects?.forecast.refusal;
  if (refusal === undefined) return { ...plan, dropsLease: step.dropsLease === true };
  throw new Problem("unprocessable", `This version cannot be restored: ${refusal}.`);
}

export const previewValue: Action = {
  ...postsValue,
  path: "/key/preview",
  memory: "large",
  async run(request): Promise<Outcome> {
    const { form, services } = request;
    const typed = form.bytes("key") ?? new Uint8Array(0);
    if (
      form.text("new") !== undefined &&
      !(typed.length > 0 && request.may.read(typed) && request.may.write(typed))
    ) {
      const value = form.text("value")?.replaceAll("\r\n", "\n") ?? "";
      const wrong = {
        problem:
          typed.length === 0
            ? "The key must not be empty."
            : "You do not have read and write permission for this key.",
        key: form.text("key") ?? "",
        value,
      };
      return { kind: "page", content: newContent(request, new Uint8Array(0), wrong) };
    }
    const draft = await draftOf(request);
    await services.browser.confirm();
    const { kv } = await getKey(request, draft.key);
    if ((kv?.modRevision ?? 0n) !== draft.base) {
      // Somebody has changed the key while the form was open.
      return { kind: "page", content: await conflictContent(request, draft, kv) };
    }
    return { kind: "page", content: await previewContent(request, draft, kv) };
  },
};

function keepsLease(draft: Draft, kv: KeyValue | undefined): boolean {
  return kv !== undefined && kv.lease !== 0n && draft.keepLease;
}

/** Whether the write would change nothing. */
function isSame(draft: Draft, kv: KeyValue | undefined): boolean {
  if (kv === undefined || !Buffer.from(kv.value).equals(draft.value)) return false;
  return kv.lease === 0n || draft.keepLease;
}

/** Hidden fields that contain the draft. */
function DraftFields({ draft, base }: { readonly draft: Draft; readonly base: bigint }): Html {
  return (
    <>
      <Hidden fields={{ k64: base64Url(draft.key), value64: base64Url(draft.value), base }} />
      {draft.keepLease && <input type="hidden" name="keep-lease" value="on" />}
    </>
  );
}

async function previewContent(
  request: PageRequest,
  draft: Draft,
  kv: KeyValue | undefined,
): Promise<PageContent> {
  const name = titleOf(draft.key);
  const trail = [...trailOf(draft.key), { text: name, href: keyHref(draft.key) }];
  if (isSame(draft, kv)) {
    return {
      title: "Nothing to save",
      trail,
      body: (
        <NoticeBox tone="ok" title="The value is unchanged" role="status">
          <p>Nothing was written. The key remains at revision {kv!.modRevision}.</p>
          <div class="actions">
            <LinkButton href={keyHref(draft.key)}>Back to key</LinkButton>
          </div>
        </NoticeBox>
      ),
    };
  }
  const created = kv === undefined;
  const broken = kv && (await checkSyntax(kv.value, draft.value));
  return {
    title: created ? `Create ${name}?` : `Save ${name}?`,
    trail,
    body: (
      <>
        {broken !== undefined && <SyntaxWarning of={broken} />}
        <RegistryWarning keys={[draft.key]} />
        <p class="whole-key">
          <Bytes of={draft.key} bytesMax={4_096} />
        </p>
        <p class="lead">
          {created
            ? `The key will be created with a value of ${plural(draft.value.length, "byte")}, unless another client creates it first.`
            : `Version ${countOf(kv.version)} (${plural(kv.value.length, "byte")}) will be replaced by version ${countOf(kv.version + 1n)} (${plural(draft.value.length, "byte")}). The write succeeds only if the key is still at revision ${kv.modRevision}.`}
          {created && draft.keepLease && " The new key has no lease and will not expire."}
          {kv !== undefined &&
            kv.lease !== 0n &&
            (draft.keepLease
              ? " The key remains attached to its lease."
              : " The key will be detached from its lease.")}
        </p>
        <DiffView of={await lineDiff(kv?.value ?? new Uint8Array(0), draft.value)} label="Changes to save" />
        <div class="decide">
          <Watchers found={await request.services.watchers.of(draft.key, request.call)} />
        </div>
        <Form request={request} action="/key/save" class="decide">
          <DraftFields draft={draft} base={draft.base} />
          <Checkbox
            name="way-back"
            checked={draft.hasRollback}
          >{`Automatic rollback: ${created ? "delete the key" : "restore the previous value"} after 5 minutes unless the change is confirmed`}</Checkbox>
          <div class="actions">
            {broken === undefined && <Button kind="primary">{created ? "Create key" : "Save change"}</Button>}
            <Button formaction="/ui/key/revise" kind={broken === undefined ? "secondary" : "primary"}>
              Continue editing
            </Button>
            {broken !== undefined && <Button>Save anyway</Button>}
            <LinkButton href={keyHref(draft.key)} kind="quiet">
              Discard
            </LinkButton>
          </div>
        </Form>
        <CommandsSection note={valueInFile} of={putCommands(request, draft, kv)} />
      </>
    ),
  };
}

function putCommands(request: PageRequest, draft: Draft, kv: KeyValue | undefined): Command[] {
  const condition = kv === undefined ? `-H 'If-None-Match: *'` : `-H 'If-Match: "${kv.modRevision}"'`;
  const lease = keepsLease(draft, kv);
  const small = draft.value.length <= 200 && fieldText(draft.value) !== undefined && draft.value.length > 0;
  const flag = lease ? " --ignore-lease" : "";
  const put = ctl(request, `put${flag} --`, draft.key, ...(small ? [draft.value] : []));
  return commands(
    put === undefined || small ? put : { ...put, text: `${put.text} < value` },
    curlKey(
      request.origin,
      draft.key,
      `-X PUT ${condition} --data-binary @value`,
      lease ? "?ignoreLease=true" : "",
    ),
  );
}

/** Returns to the form with the draft in it. */
export const reviseValue: Action = {
  ...postsValue,
  path: "/key/revise",
  memory: "large",
  async run(request): Promise<Outcome> {
    const draft = await draftOf(request);
    const fresh = await request.services.browser.confirm();
    const { kv } = await getKey(request, draft.key);
    const broken = kv && (await checkSyntax(kv.value, draft.value));
    return { kind: "page", content: editContent(request, draft.key, kv, fresh, draft, broken) };
  },
};

interface Saved {
  /** Undefined if the key has changed meanwhile. */
  readonly revision: bigint | number | undefined;
  readonly lease?: bigint | undefined;
  readonly dropsLease?: boolean | undefined;
}

async function restore(request: PostRequest, plan: WritePlan & Pick<Step, "dropsLease">): Promise<Saved> {
  const revision = plan.writes.length === 0 ? undefined : await writeAtomically(request, plan);
  return { revision, lease: plan.writes.at(0)?.lease, dropsLease: plan.dropsLease };
}

async function save(
  request: PostRequest,
  { key, value, base, hasRollback }: Draft,
  ignoreLease: boolean,
): Promise<Saved> {
  const [compare, success] = [[unchanged(key, base)], [putOp(key, value, ignoreLease)]];
  if (!hasRollback) {
    const answer = await guarded(request, compare, success);
    return { revision: answer.succeeded ? answer.header!.revision : undefined };
  }
  try {
    const put = create(PutRequestSchema, { key, value, ignoreLease });
    const { revision } = await request.services.rollbacks.put(
      put,
      { ifModRevision: base, seconds: 300 },
      request.call,
    );
    return { revision };
  } catch (error) {
    if (isRefusal(error, "keyChanged")) return { revision: undefined };
    throw error;
  }
}

export const saveValue: Action = {
  ...postsValue,
  path: "/key/save",
  memory: "large",
  async run(request): Promise<Outcome> {
    await request.services.browser.confirm();
    const draft = await draftOf(request);
    const before = await getKey(request, draft.key);
    if ((before.kv?.modRevision ?? 0n) === draft.base && isSame(draft, before.kv)) {
      return { kind: "page", content: await previewContent(request, draft, before.kv) };
    }
    const ignoreLease = draft.base !== 0n && keepsLease(draft, before.kv);
    const plan = draft.old && (await planOfVersion(request, draft.old, draft.base));
    if (plan?.objects !== undefined && !isAtomic(request, plan))
      return carryOut(request, { ...plan, done: "restored" });
    const saved = plan ? await restore(request, plan) : await save(request, draft, ignoreLease);
    if (saved.revision === undefined) {
      const { kv } = await getKey(request, draft.key);
      return { kind: "page", content: await conflictContent(request, draft, kv) };
    }
    return savedOutcome(request, draft, before.kv, saved);
  },
};

function savedOutcome(
  request: PostRequest,
  draft: Draft,
  before: KeyValue | undefined,
  { revision, lease = 0n, dropsLease }: Saved,
): Outcome {
  const ignoreLease = draft.base !== 0n && keepsLease(draft, before);
  const write = { ...draft, lease: ignoreLease ? before!.lease : lease };
  const same = draft.hasRollback || (lease !== 0n && !ignoreLease) ? [] : putCommands(request, draft, before);
  return {
    kind: "done",
    to: keyHref(draft.key),
    command: draft.hasRollback ? wayBackScript(request, write) : scriptOf(request, [write]),
    notice: {
      tone: dropsLease ? "warn" : "ok",
      text: `${draft.base === 0n ? "Created" : "Saved"} at revision ${revision}: ${plainLine(draft.key, 120)}${dropsLease ? `; ${withoutLeaseWarning}` : ""}`,
      body: <Commands note={valueInFile} of={same} />,
    },
  };
}

/** Shown when somebody has changed the key in the meantime. Both versions are shown, so that none is lost. */
async function conflictContent(
  request: PageRequest,
  draft: Draft,
  kv: KeyValue | undefined,
): Promise<PageContent> {
  const base =
    draft.base === 0n
      ? new Uint8Array(0)
      : (await getKey(request, draft.key, Number(draft.base)).catch(() => undefined))?.kv?.value;
  const theirs = kv?.value ?? new Uint8Array(0);
  const now =
    kv === undefined
      ? "The key was deleted."
      : draft.base === 0n
        ? `The key was created at revision ${kv.modRevision}.`
        : `The key was at revision ${draft.base} when you started editing and is now at revision ${kv.modRevision}.`;
  return {
    title: "Edit conflict",
    status: 409,
    trail: [...trailOf(draft.key), { text: titleOf(draft.key), href: keyHref(draft.key) }],
    body: (
      <>
        <NoticeBox
          tone="warn"
          title={`${plainLine(draft.key, 80)} changed while you were editing`}
          role="alert"
        >
          <p>{now} Your change was not saved. Both versions are shown below.</p>
        </NoticeBox>
        {base !== undefined ? (
          <div class="columns sides">
            <section>
              <h2>Their version (saved)</h2>
              {kv === undefined ? (
                <p class="muted">Deleted.</p>
              ) : (
                <DiffView of={await lineDiff(base, theirs)} label="Their changes" />
              )}
            </section>
            <section>
              <h2>Your version (not saved)</h2>
              <DiffView of={await lineDiff(base, draft.value)} label="Your changes" />
            </section>
          </div>
        ) : (
          <p class="muted">
            The original version has been compacted, so only the two new versions can be compared.
          </p>
        )}
        <Section title="Your version compared with theirs">
          <DiffView of={await lineDiff(theirs, draft.value)} label="Your version compared with theirs" />
        </Section>
        <Form request={request} action="/key/preview" class="decide">
          <DraftFields draft={draft} base={kv?.modRevision ?? 0n} />
          <Options draft={draft} />
          <div class="actions">
            <Button kind="secondary">Review and overwrite</Button>
            <Button formaction="/ui/key/revise">Continue editing</Button>
            <LinkButton href={keyHref(draft.key)} kind="quiet">
              Discard your changes
            </LinkButton>
          </div>
        </Form>
      </>
    ),
  };
}
