/** @jsxImportSource #console */
/** The forms that create a key and edit its value. They lead to `review.tsx`. */
import type { KeyValue } from "../../../proto/gen/etcd/kv_pb";
import { hex16 } from "../../../base/ids";
import { Disclosure, NoticeBox } from "../../components/boxes";
import { Button, CancelButton, LinkButton } from "../../components/button";
import { DiffView } from "../../components/content";
import { Checkbox, Field, Form, Hidden, TextArea, TextField } from "../../components/form";
import { Bytes, CommandsSection } from "../../components/values";
import type { Html } from "../../html";
import type { Action, Outcome, Page, PageContent, PageRequest } from "../../page";
import { address } from "../../query";
import { editableText } from "../../values/edited-text";
import type { BrokenSyntax } from "../../../values/broken-syntax";
import { checkSyntax, lineDiff } from "../../../values/value-work";
import { fieldText } from "../../../values/visible";
import { redirect } from "../../visit";
import { pendingRollback } from "../rollbacks";
import { RegistryWarning, StaleNotice } from "./banners";
import { ctl } from "./commands";
import { changeText, valueAt } from "./conflict";
import { type Draft, draftOf, postsDraft } from "./draft";
import { faultText, Numbered } from "./editor";
import { titleOf, trailOf } from "./key";
import { base64Url, keyHref, keyOf, parameter, prefixOf } from "./list-url";
import { getKey, kubernetesPart } from "../../../bulk/store";
import { changesKey, forReaders, writesSome } from "./rights";

export const editKey: Page = {
  path: "/key/edit",
  memory: "large",
  ...forReaders,
  allows: changesKey,
  async render(request) {
    const { services, query } = request;
    const key = keyOf(query);
    const fresh = await services.browser.confirm();
    const { kv } = await getKey(request, key);
    const [revision, lease, show] = [query.number("base"), query.text("lease"), query.has("show")];
    // On Back, the browser reloads the form but restores the typed text, so the base revision must be in the URL.
    if (revision === undefined)
      return redirect(keyHref(key, "/edit", { base: kv?.modRevision ?? 0n, lease, show }));
    const base = BigInt(revision);
    if (kubernetesPart(key) === "secret" && (kv !== undefined || base !== 0n) && !show) {
      return {
        title: `Edit ${titleOf(key)}`,
        trail: trailOf(key),
        body: (
          <NoticeBox tone="warn" title="Editing reveals the value of this Kubernetes Secret">
            <div class="actions">
              <LinkButton href={keyHref(key, "/edit", { lease, show: true })}>
                Show and edit Secret
              </LinkButton>
              <LinkButton href={keyHref(key)} kind="quiet">
                Back to key
              </LinkButton>
            </div>
          </NoticeBox>
        ),
      };
    }
    const value = (await valueAt(request, key, base, kv)) ?? kv?.value ?? new Uint8Array(0);
    const hasRollback = pendingRollback(request, key) !== undefined;
    return editContent(
      request,
      { key, value, base, started: base, keepLease: true, hasRollback, lease },
      kv,
      fresh,
    );
  },
};

/** The editor's initial state. */
interface Edited extends Omit<Draft, "lease" | "ttl" | "old"> {
  readonly lease: string | undefined;
  readonly ttl?: number | undefined;
}

async function editContent(
  request: PageRequest,
  draft: Edited,
  kv: KeyValue | undefined,
  fresh: boolean,
  broken?: BrokenSyntax,
): Promise<PageContent> {
  const { key, base, started } = draft;
  const shown = editableText(draft.value);
  return {
    title: `${base === 0n ? "Create" : "Edit"} ${titleOf(key)}`,
    trail: trailOf(key),
    body: (
      <>
        {!fresh && <StaleNotice request={request} />}
        <RegistryWarning keys={[key]} />
        <p class="whole-key">
          <Bytes of={key} bytesMax={4_096} />
        </p>
        {(kv?.modRevision ?? 0n) !== started && (await theirChange(request, draft, kv))}
        <Form request={request} action="/key/preview" class="editor" upload>
          <Hidden fields={{ k64: base64Url(key), base, started }} />
          {/* The rollback checkbox is on the review page, so the editor only passes its value through. */}
          {draft.hasRollback && <input type="hidden" name="way-back" value="on" />}
          {shown.editable ? (
            <ValueField {...shown} broken={broken} autofocus />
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
          <Options {...draft} current={kv?.lease} needsFile={!shown.editable} />
          <div class="actions">
            <Button kind="primary">Review change</Button>
            <kbd class="needs-script wide-only">Ctrl Enter</kbd>
            <CancelButton href={keyHref(key)} />
          </div>
        </Form>
        <CommandsSection of={[ctl(request, "edit", key)]} />
      </>
    ),
  };
}

/** Shows what somebody else has saved since editing began, so that the user can merge it. */
async function theirChange(
  request: PageRequest,
  { key, started }: Edited,
  kv: KeyValue | undefined,
): Promise<Html> {
  const before = await valueAt(request, key, started, kv);
  return (
    <div class="stack their-change">
      <NoticeBox tone="warn" title="The key changed while you were editing" role="status">
        <p>
          {`${changeText(started, kv)} That change is not merged into your version. `}
          <a href={keyHref(key, "/edit")}>Start again from the latest version</a>
        </p>
      </NoticeBox>
      {kv !== undefined && before !== undefined && (
        <DiffView of={await lineDiff(before, kv.value)} label="Their changes" />
      )}
    </div>
  );
}

function ValueField(props: {
  readonly text: string;
  readonly lineEnds: string;
  readonly broken?: BrokenSyntax | undefined;
  readonly autofocus?: boolean;
}): Html {
  const { text, lineEnds, broken, autofocus = false } = props;
  return (
    <Field
      label="Value"
      for="value"
      help={`Saved exactly as entered, including leading and trailing blank lines${lineEnds === "crlf" ? ". CRLF line endings are preserved" : ", with LF line endings"}.`}
      problem={broken && `Invalid ${broken.format} at ${faultText(broken)}`}
    >
      <input type="hidden" name="line-ends" value={lineEnds} />
      <Numbered fault={broken}>
        <TextArea
          id="value"
          name="value"
          value={text}
          rows={Math.min(28, Math.max(8, text.split("\n").length + 1))}
          invalid={broken !== undefined}
          autofocus={autofocus}
        />
      </Numbered>
    </Field>
  );
}

/** The file upload and expiry options. `current` is the key's current lease. */
function Options(
  props: Partial<Edited> & { readonly current?: bigint | undefined; readonly needsFile?: boolean },
): Html {
  const { lease, ttl, keepLease = true, current = 0n, needsFile = false } = props;
  return (
    <>
      <Disclosure summary="Upload a file instead" open={needsFile}>
        <Field label="File" for="file" help="The contents of the file become the value, unchanged.">
          <input id="file" name="file" type="file" aria-describedby="file-help" />
        </Field>
      </Disclosure>
      <Disclosure summary="TTL or lease" open={(lease ?? ttl) !== undefined}>
        <div class="form inline fields">
          <TextField label="TTL" name="ttl" value={ttl} width={12} help="For example, 600, 10m or 7d." />
          <TextField
            label="Lease"
            name="lease"
            value={lease}
            width={18}
            mono
            help="The ID of an existing lease, instead of a TTL."
          />
        </div>
      </Disclosure>
      {current !== 0n && lease === undefined && (
        <Checkbox name="keep-lease" checked={keepLease}>
          Keep the key attached to lease <code>{hex16(current)}</code>, so that it expires with the lease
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
  render(request) {
    const prefix = prefixOf(request.query);
    const start = fieldText(prefix);
    return {
      title: "New key",
      trail: [{ text: "Keys", href: address("/ui/keys", parameter("prefix", prefix)) }],
      body: (
        <>
          {start === undefined && (
            <NoticeBox tone="warn" title="This prefix contains bytes that cannot be entered as text">
              <p>
                To create keys under it, use the REST API at <code>/api/v1/kv64/</code>.
              </p>
            </NoticeBox>
          )}
          <Form request={request} action="/key/preview" class="editor" upload>
            <Hidden fields={{ new: "1" }} />
            <TextField
              label="Key"
              name="key"
              help="The full key, including its prefix. Slashes separate levels."
              mono
              width={60}
              value={start ?? ""}
              required
              autofocus
              autocomplete="on"
            />
            <ValueField text="" lineEnds="lf" />
            <Options />
            <div class="actions">
              <Button kind="primary">Review new key</Button>
            </div>
          </Form>
        </>
      ),
    };
  },
};

/** Returns to the form with the draft in it. */
export const reviseValue: Action = {
  ...postsDraft,
  path: "/key/revise",
  readOnly: true,
  async run(request): Promise<Outcome> {
    const draft = await draftOf(request);
    const fresh = await request.services.browser.confirm();
    const { kv } = await getKey(request, draft.key);
    const broken = kv && (await checkSyntax(kv.value, draft.value));
    const lease = draft.lease === undefined ? undefined : hex16(draft.lease);
    return { kind: "page", content: await editContent(request, { ...draft, lease }, kv, fresh, broken) };
  },
};
