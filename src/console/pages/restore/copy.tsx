/** @jsxImportSource #console */
/** The previews of restoring a key or a prefix, and the action that copies them into the live store. */
import { toBinaryString } from "../../../base/bytes";
import { hex16 } from "../../../base/ids";
import type { KeyValue } from "../../../proto/gen/etcd/kv_pb";
import { isKeyUndo } from "../../../service/restore/preview";
import { newerKeysText, undoScopeText } from "../../../service/restore/wording";
import type { Answer } from "../../../api/http/answer";
import { byteField } from "../../../api/http/byte-fields";
import { Problem } from "../../../api/http/problem";
import { NoticeBox, Section, Warnings } from "../../components/boxes";
import { Button, LinkButton } from "../../components/button";
import { Content, DiffView } from "../../components/content";
import { Form, Hidden } from "../../components/form";
import { type Command, Fact, Facts, SizeFact } from "../../components/values";
import { download } from "../../headers";
import type { Html } from "../../html";
import type { Action, Outcome, Page, PageContent, PageRequest } from "../../page";
import { plural } from "../../../base/text/format";
import { lineDiff } from "../../../values/value-work";
import { plainLine } from "../../../values/visible";
import { commands, curlJson } from "../keys/commands";
import { HiddenSecret } from "../keys/banners";
import { base64Url, formBytes, keyHref, keyOf, parameter } from "../keys/list-url";
import { isSame as isSameVersion } from "../../../service/write-back/revert";
import { getKey, kubernetesPart } from "../../../bulk/store";
import { keysCommand } from "./commands";
import {
  forRoot,
  parentOf,
  prefixIn,
  previewHref,
  previewOf,
  sentenceOf,
  sourceText,
  trailOf,
} from "./common";
import { Effects } from "./effects";
import { Screen, StepButtons } from "./flow";

interface Copy {
  readonly kind: "key" | "prefix";
  readonly name: Uint8Array;
  readonly deleteAdded: boolean;
  readonly revision?: number;
}

function copyCommands(request: PageRequest, { kind, name, deleteAdded, revision }: Copy): Command[] {
  const preview = previewOf(request);
  const flags = deleteAdded || kind === "key" ? "--yes" : "--keep-added --yes";
  const body = {
    ...byteField(kind, name),
    ...(deleteAdded && { deleteAdded }),
    revision: revision?.toString(),
  };
  return commands(
    keysCommand(request, preview, kind, name, flags),
    curlJson(request.origin, "POST", `/previews/${preview.id}/copy`, body),
  );
}

export const snapshotKeyPage: Page = {
  ...forRoot,
  path: "/restore/:id/key",
  memory: "large",
  async render(request): Promise<PageContent> {
    const { services, query } = request;
    const preview = previewOf(request);
    const key = keyOf(query);
    const old = await services.previews.key(preview.id, toBinaryString(key));
    const { kv: now, revision } = await getKey(request, key);
    const head = { title: plainLine(key, 120), trail: trailOf(preview, parentOf(key)) };
    const present = now !== undefined && <a href={keyHref(key)}>Show the current value</a>;
    if (old === undefined)
      return { ...head, body: <p class="lead">This key did not exist at the restore point. {present}</p> };
    const isSame = isSameVersion(now, old);
    const wish = { kind: "key", name: toBinaryString(key), deleteAdded: false } as const;
    const { tally } = await services.previews.forecast(preview.id, wish, request.call);
    const isOffered = !isSame && tally.written > 0;
    const copy = { kind: "key", name: key, deleteAdded: false, revision } as const;
    return {
      ...head,
      ...(isOffered && { title: `Preview: restore ${head.title}` }),
      actions: (
        <LinkButton href={previewHref(preview, "/value", parameter("k", key))} icon="download" download>
          Download value
        </LinkButton>
      ),
      body: (
        <Screen step={isOffered ? "Preview" : "Keys"} commands={isOffered ? copyCommands(request, copy) : []}>
          <p class="lead">
            {isSame
              ? "The value is unchanged."
              : !isOffered
                ? `This key cannot be restored, because ${tally.refusal ?? (tally.groups.lock.count > 0 ? "it may belong to a lock or an election" : "another client is changing it")}.`
                : `This will ${now === undefined ? "recreate" : "overwrite"} the key with its value from ${sourceText(request, preview)}.`}{" "}
            {present}
          </p>
          <KeyFacts of={old} />
          {kubernetesPart(key) === "secret" && !query.has("show") ? (
            <HiddenSecret href={`${request.target}&show`} />
          ) : now === undefined || isSame ? (
            <Section title="Old value">
              <Content of={old.value} label="Old value" />
            </Section>
          ) : (
            <Section title="Changes to apply">
              <DiffView
                of={await lineDiff(now.value, old.value)}
                label="Difference between the current and the old value"
              />
            </Section>
          )}
          {isOffered && (
            <Form request={request} action={`/restore/${preview.id}/copy`} class="decide">
              <Hidden fields={{ key64: base64Url(key), revision }} />
              <Warnings of={tally.notes} />
              <p>Only this key is written. {newerKeysText(true)}</p>
              {old.lease !== 0n && (
                <p>If the lease has expired, the key is restored without a lease and does not expire.</p>
              )}
              <StepButtons back={previewHref(preview, "", parameter("prefix", parentOf(key)))}>
                <Button kind="primary">Restore this key</Button>
              </StepButtons>
            </Form>
          )}
        </Screen>
      ),
    };
  },
};

function KeyFacts({ of }: { readonly of: KeyValue }): Html {
  return (
    <Facts class="key-facts">
      <SizeFact label="Size" bytes={of.value.length} />
      <Fact label="Version">{String(of.version)}</Fact>
      <Fact label="Changed at revision">{String(of.modRevision)}</Fact>
      <Fact label="Lease">
        {of.lease === 0n ? "None" : <code>{hex16(BigInt.asUintN(64, of.lease))}</code>}
      </Fact>
    </Facts>
  );
}

export const snapshotValue: Page = {
  ...forRoot,
  path: "/restore/:id/value",
  memory: "large",
  async render(request): Promise<Answer> {
    const found = await request.services.previews.key(
      previewOf(request).id,
      toBinaryString(keyOf(request.query)),
    );
    if (found === undefined)
      throw new Problem("key-not-found", "Key not found in the preview.", {
        fix: "Choose a key from the list.",
      });
    return download("value", found.value);
  },
};

export const copyPage: Page = {
  ...forRoot,
  path: "/restore/:id/copy",
  memory: "bulk",
  changes: "keys",
  async render(request): Promise<PageContent> {
    const preview = previewOf(request);
    const prefix = prefixIn(request, preview);
    const here = parameter("prefix", prefix);
    const deleteAdded = request.query.text("newer") === "delete";
    const wish = { kind: "prefix", name: toBinaryString(prefix), deleteAdded } as const;
    const { revision, counts, tally, rejection } = await request.services.previews.forecast(
      preview.id,
      wish,
      request.call,
    );
    const deleted = tally.groups.deleted.count;
    const newer = deleted + tally.groups.kept.count;
    const isEmpty = tally.written === 0;
    const otherHref = previewHref(preview, "/copy", { ...here, newer: deleteAdded ? "keep" : "delete" });
    const otherText = `${deleteAdded ? "Keep" : "Delete"} the ${plural(newer, "newer key")} instead`;
    return {
      title: `Preview: restore ${prefix.length === 0 ? "all keys" : plainLine(prefix, 80)}`,
      body: (
        <Screen step="Preview" commands={copyCommands(request, { ...wish, name: prefix, revision })}>
          {rejection !== undefined && (
            <NoticeBox tone="bad" title="A protected prefix blocks this restore">
              <p>{sentenceOf(rejection)}</p>
              <div class="actions">
                <LinkButton href={otherHref}>{otherText}</LinkButton>
                <LinkButton href="/ui/protected">Show protected prefixes</LinkButton>
              </div>
            </NoticeBox>
          )}
          <p class="lead">
            {`The source is ${sourceText(request, preview)}. `}
            {prefix.length > 0 && "Keys outside this prefix are not changed. "}
            The restore will:
          </p>
          <Effects preview={preview} of={tally} unchanged={counts.same} />
          {isKeyUndo(preview) && <p class="lead">{[undoScopeText, ...(preview.warnings ?? [])].join(" ")}</p>}
          {newer > 0 && !isKeyUndo(preview) && (
            <p class="lead">
              <strong>{newerKeysText(!deleteAdded)}</strong>{" "}
              {rejection === undefined && <a href={otherHref}>{otherText}</a>}
            </p>
          )}
          <Form request={request} action={`/restore/${preview.id}/copy`} class="decide">
            <Hidden fields={{ prefix64: base64Url(prefix), revision }} />
            {deleteAdded && <input type="hidden" name="delete-added" value="on" />}
            <p class="muted">
              Keys are written in batches, not atomically, and watchers see each write. A key is skipped if it
              is modified after this preview.
            </p>
            <StepButtons back={previewHref(preview, "", here)}>
              <Button
                kind={deleted > 0 ? "danger" : "primary"}
                reason={rejection ?? (isEmpty ? "There is nothing to restore" : undefined)}
              >
                {deleted > 0 ? `Restore, and delete ${plural(deleted, "key")}` : "Restore keys"}
              </Button>
            </StepButtons>
          </Form>
        </Screen>
      ),
    };
  },
};

export const copyKeys: Action = {
  ...forRoot,
  path: "/restore/:id/copy",
  memory: "bulk",
  changes: "keys",
  async run(request): Promise<Outcome> {
    const { form, services, call } = request;
    const preview = previewOf(request);
    const kind = formBytes(form, "key") === undefined ? "prefix" : "key";
    const name = formBytes(form, kind);
    const revision = form.text("revision") ?? "";
    if (name === undefined || !/^\d{1,16}$/.test(revision)) {
      throw new Problem("bad-body", "The form is missing the key or the revision.", {
        fix: "Reload the page.",
      });
    }
    const deleteAdded = form.text("delete-added") !== undefined;
    const job = await services.previews.copy(
      preview.id,
      { kind, name: toBinaryString(name), deleteAdded },
      Number(revision),
      call,
    );
    return {
      kind: "done",
      to: previewHref(preview, "/progress", {
        job: job.id,
        ...parameter("prefix", kind === "key" ? parentOf(name) : name),
      }),
      summary: `Started restoring ${name.length === 0 ? "all keys" : plainLine(name, 80)} from ${sourceText(request, preview)}`,
      command: copyCommands(request, { kind, name, deleteAdded })[0]!.text,
    };
  },
};
