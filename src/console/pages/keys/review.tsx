/** @jsxImportSource #console */
/** The review page of an edit: the diff, the side effects, and the form that saves the change. */
import type { KeyValue } from "../../../proto/gen/etcd/kv_pb";
import { hex16 } from "../../../base/ids";
import { bytesOf, countOf, plural, secondsText, written } from "../../../base/text/format";
import { getKey } from "../../../bulk/store";
import { sizeOf } from "../../../service/kv/batches";
import { checkSyntax, lineDiff } from "../../../values/value-work";
import { fieldText } from "../../../values/visible";
import { NoticeBox } from "../../components/boxes";
import { Button, LinkButton } from "../../components/button";
import { DiffView } from "../../components/content";
import { Checkbox, Form } from "../../components/form";
import { Bytes, type Command, CommandsSection } from "../../components/values";
import { Watchers } from "../../components/watchers";
import type { Html } from "../../html";
import type { Action, PageContent, PageRequest, PostRequest } from "../../page";
import { atField, fieldProblem } from "../../refusal";
import { pendingRollback } from "../rollbacks";
import { RegistryWarning } from "./banners";
import { commands, ctl, curlKey } from "./commands";
import { changeText, conflictContent } from "./conflict";
import { type Draft, DraftFields, draftOf, hasUpload, isSame, keepsLease, postsDraft } from "./draft";
import { SyntaxWarning } from "./editor";
import { titleOf, trailOf } from "./key";
import { keyHref } from "./list-url";

export const valueInFile = "with the value in a file named “value”";

export const previewValue: Action = {
  ...postsDraft,
  path: "/key/preview",
  readOnly: true,
  run: async (request) => ({ kind: "page", content: await reviewContent(request) }),
};

export async function reviewContent(request: PostRequest): Promise<PageContent> {
  const { form, services, may } = request;
  const draft = await draftOf(request);
  if (form.has("new") && !(may.read(draft.key) && may.write(draft.key)))
    throw fieldProblem("key", "You do not have read and write permission for this key.");
  await services.browser.confirm();
  const { kv } = await getKey(request, draft.key);
  if (form.has("new") && kv !== undefined)
    throw fieldProblem("key", "This key already exists. Enter another name, or edit the existing key.");
  if ((kv?.modRevision ?? 0n) !== draft.base) return conflictContent(request, draft, kv);
  if (!isSame(draft, kv)) await requireWritable(request, draft, kv);
  return previewContent(request, draft, kv);
}

/** Throws if the save would be rejected because of its lease, its size or a quota. */
async function requireWritable(request: PostRequest, draft: Draft, kv: KeyValue | undefined): Promise<void> {
  const { services, call } = request;
  const { key, value, base, lease = keepsLease(draft, kv) ? kv!.lease : 0n } = draft;
  const field = hasUpload(request) ? "file" : "value";
  if (draft.lease !== undefined && !services.browser.leases.may(lease, "write", call))
    throw fieldProblem("lease", "The lease does not exist, or you do not have permission to use it.");
  if (!services.browser.fitsOneStep(2, sizeOf({ key, value })))
    throw fieldProblem(
      field,
      `The value (${written(bytesOf(value.length))}) is too large: the limit for a request is ${written(bytesOf(services.browser.requestBytesMax))}.`,
    );
  await atField(field, async () => {
    const overQuota = await services.quotas.forecast([{ key, value, base, lease }], call);
    if (overQuota !== undefined) throw overQuota;
  });
}

function expiryText(draft: Draft, kv: KeyValue | undefined): string {
  if (draft.ttl !== undefined)
    return `The key will get a new lease, and expire after ${secondsText(draft.ttl)} unless that is renewed.`;
  if (draft.lease !== undefined)
    return `The key will be attached to lease ${hex16(draft.lease)}, and expire with it.`;
  if (kv === undefined) return draft.keepLease ? "The new key has no lease and will not expire." : "";
  if (kv.lease === 0n) return "";
  return draft.keepLease
    ? "The key remains attached to its lease."
    : "The key will be detached from its lease.";
}

/** The automatic rollback checkbox. If a rollback is already pending, a new one restores the same version. */
function RollbackChoice({ request, draft }: { readonly request: PageRequest; readonly draft: Draft }): Html {
  const pending = pendingRollback(request, draft.key);
  const deletes = (pending?.previousRevision ?? Number(draft.base)) === 0;
  const version =
    pending === undefined ? "the previous value" : `the value from revision ${pending.previousRevision}`;
  return (
    <Checkbox name="way-back" checked={draft.hasRollback}>
      {`Automatic rollback: ${deletes ? "delete the key" : `restore ${version}`} after 5 minutes unless the change is confirmed`}
    </Checkbox>
  );
}

export async function previewContent(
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
  const overwrites = draft.started !== draft.base;
  const verb = overwrites ? "Save and overwrite" : created ? "Create key" : "Save change";
  return {
    title: created ? `Create ${name}?` : `Save ${name}?`,
    trail,
    body: (
      <>
        {broken !== undefined && <SyntaxWarning of={broken} />}
        {overwrites && (
          <NoticeBox tone="warn" title="Saving overwrites a change that was made while you were editing">
            <p>{`${changeText(draft.started, kv)} The difference below compares your version with that state.`}</p>
          </NoticeBox>
        )}
        {pendingRollback(request, draft.key) !== undefined && (
          <NoticeBox tone="warn" title="This key has a pending rollback">
            <p>
              Saving with the automatic rollback restarts its countdown. Saving without it cancels the
              rollback.
            </p>
          </NoticeBox>
        )}
        <RegistryWarning keys={[draft.key]} />
        <p class="whole-key">
          <Bytes of={draft.key} bytesMax={4_096} />
        </p>
        <p class="lead">
          {created
            ? `The key will be created with a value of ${plural(draft.value.length, "byte")}, unless another client creates it first.`
            : `Version ${countOf(kv.version)} (${plural(kv.value.length, "byte")}) will be replaced by version ${countOf(kv.version + 1n)} (${plural(draft.value.length, "byte")}). The write succeeds only if the key is still at revision ${kv.modRevision}.`}
          {` ${expiryText(draft, kv)}`}
        </p>
        <DiffView of={await lineDiff(kv?.value ?? new Uint8Array(0), draft.value)} label="Changes to save" />
        <div class="decide">
          <Watchers found={await request.services.watchers.of(draft.key, request.call)} />
        </div>
        <Form request={request} action="/key/save" class="decide">
          <DraftFields draft={draft} />
          <RollbackChoice request={request} draft={draft} />
          <div class="actions">
            {broken === undefined && <Button kind="primary">{verb}</Button>}
            <Button formaction="/ui/key/revise" kind={broken === undefined ? "secondary" : "primary"}>
              Continue editing
            </Button>
            {broken !== undefined && <Button>Save anyway</Button>}
            <LinkButton href={keyHref(draft.key)} kind="quiet">
              Discard
            </LinkButton>
          </div>
        </Form>
        <CommandsSection
          note={draft.hasRollback ? `without the rollback, and ${valueInFile}` : valueInFile}
          of={putCommands(request, draft, kv)}
        />
      </>
    ),
  };
}

/** The lease options for `ctl put` and for the REST API. `ctl put` has no TTL flag. */
function leaseOptions(draft: Draft, kv: KeyValue | undefined): [flag: string | undefined, query: string] {
  if (draft.ttl !== undefined) return [undefined, `?ttl=${draft.ttl}`];
  if (draft.lease !== undefined) return [` --lease=${hex16(draft.lease)}`, `?lease=${hex16(draft.lease)}`];
  return keepsLease(draft, kv) ? [" --ignore-lease", "?ignoreLease=true"] : ["", ""];
}

export function putCommands(request: PageRequest, draft: Draft, kv: KeyValue | undefined): Command[] {
  const condition = kv === undefined ? `-H 'If-None-Match: *'` : `-H 'If-Match: "${kv.modRevision}"'`;
  const [flag, query] = leaseOptions(draft, kv);
  const small = draft.value.length <= 200 && fieldText(draft.value) !== undefined && draft.value.length > 0;
  const put =
    flag === undefined
      ? undefined
      : ctl(request, `put${flag} --`, draft.key, ...(small ? [draft.value] : []));
  return commands(
    put === undefined || small ? put : { ...put, text: `${put.text} < value` },
    curlKey(request.origin, draft.key, `-X PUT ${condition} --data-binary @value`, query),
  );
}
