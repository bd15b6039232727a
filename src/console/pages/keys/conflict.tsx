/** @jsxImportSource #console */
/** The page for a key that was modified concurrently during an edit. It shows both versions, so neither is lost. */
import type { KeyValue } from "../../../proto/gen/etcd/kv_pb";
import { isRefusal } from "../../../base/errors";
import { getKey } from "../../../bulk/store";
import { lineDiff } from "../../../values/value-work";
import { plainLine } from "../../../values/visible";
import { NoticeBox, Section } from "../../components/boxes";
import { Button, LinkButton } from "../../components/button";
import { DiffView } from "../../components/content";
import { Form } from "../../components/form";
import type { PageContent, PageRequest } from "../../page";
import { pendingRollback } from "../rollbacks";
import { type Draft, DraftFields, isSame } from "./draft";
import { titleOf, trailOf } from "./key";
import { keyHref } from "./list-url";

/** The value that was written at a mod revision: empty for 0, and undefined if it is no longer in the history. */
export async function valueAt(
  request: PageRequest,
  key: Uint8Array,
  revision: bigint,
  current: KeyValue | undefined,
): Promise<Uint8Array | undefined> {
  if (revision === 0n) return new Uint8Array(0);
  if (revision === current?.modRevision) return current.value;
  try {
    return (await getKey(request, key, Number(revision))).kv?.value;
  } catch (error) {
    if (isRefusal(error, "compacted", "futureRev")) return undefined;
    throw error;
  }
}

/** Says what has happened to the key since the mod revision `started`. */
export function changeText(started: bigint, kv: KeyValue | undefined): string {
  if (kv === undefined) return "The key was deleted.";
  return started === 0n
    ? `The key was created at revision ${kv.createRevision}.`
    : `The key was at revision ${started} when you started editing and is now at revision ${kv.modRevision}.`;
}

/** Whether the key already matches the draft. This happens on the retry of a save that timed out but was applied. */
function isSaved(request: PageRequest, draft: Draft, kv: KeyValue): boolean {
  const hasExpiry = draft.ttl === undefined || kv.lease !== 0n;
  const hasRollback = pendingRollback(request, draft.key) !== undefined;
  const saved = draft.ttl === undefined ? draft : { ...draft, ttl: undefined, keepLease: true };
  return hasExpiry && hasRollback === draft.hasRollback && isSame(saved, kv);
}

function savedContent({ key, modRevision }: KeyValue): PageContent {
  return {
    title: "Already saved",
    trail: [...trailOf(key), { text: titleOf(key), href: keyHref(key) }],
    body: (
      <NoticeBox tone="ok" title={`${plainLine(key, 80)} already has this value`} role="status">
        <p>{`It was written at revision ${modRevision}, by an earlier attempt or by someone else.`}</p>
        <div class="actions">
          <LinkButton href={keyHref(key)}>Back to key</LinkButton>
        </div>
      </NoticeBox>
    ),
  };
}

export async function conflictContent(
  request: PageRequest,
  draft: Draft,
  kv: KeyValue | undefined,
): Promise<PageContent> {
  if (kv !== undefined && isSaved(request, draft, kv)) return savedContent(kv);
  const base = await valueAt(request, draft.key, draft.started, kv);
  const theirs = kv?.value ?? new Uint8Array(0);
  const hasRollback = draft.hasRollback || pendingRollback(request, draft.key) !== undefined;
  return {
    title: "Edit conflict",
    status: 409,
    trail: [...trailOf(draft.key), { text: titleOf(draft.key), href: keyHref(draft.key) }],
    body: (
      <>
        <NoticeBox
          tone="warn"
          title={`${plainLine(draft.key, 80)} ${draft.base === 0n ? "already exists" : "changed while you were editing"}`}
          role="alert"
        >
          <p>{changeText(draft.started, kv)} Your change was not saved. Both versions are shown below.</p>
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
          <DraftFields draft={{ ...draft, base: kv?.modRevision ?? 0n }} />
          {hasRollback && <input type="hidden" name="way-back" value="on" />}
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
