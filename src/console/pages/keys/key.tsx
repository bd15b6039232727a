/** @jsxImportSource #console */
/** The page of one key: its value in a suitable view, its metadata, and actions. */
import type { KeyValue } from "../../../proto/gen/etcd/kv_pb";
import { isUtf8 } from "node:buffer";

import { Problem } from "../../../api/http/problem";
import { Empty } from "../../components/boxes";
import { LinkButton } from "../../components/button";
import { Content } from "../../components/content";
import { Icon } from "../../components/icon";
import {
  Bytes,
  type Command,
  CommandsSection,
  CopyButton,
  ExactTime,
  Fact,
  Facts,
  SizeFact,
} from "../../components/values";
import { download } from "../../headers";
import type { Html } from "../../html";
import type { Page, PageContent, PageRequest } from "../../page";
import { countOf, spanOf, written } from "../../../base/text/format";
import { decodeValue } from "../../../values/value-work";
import { naturalView, viewNames, viewTitles, type ViewName } from "../../../values/decoders";
import { plainLine } from "../../../values/visible";
import { HiddenSecret, PastBanner, refusalOf, StaleNotice } from "./banners";
import { commands, ctl, curlKey } from "./commands";
import { keyHref, keyOf, parameter, prefixHref } from "./list-url";
import { getKey, kubernetesPart } from "../../../bulk/store";
import { WriterName } from "../../components/writer";
import { address } from "../../query";
import { pendingRollback, RollbackBanner } from "../rollbacks";
import { boundsOf, stampHref, ShownRevision } from "./following";
import { LeaseLink } from "./links";
import { Managers } from "./managers";
import { forReaders, readsKey } from "./rights";
import { selectionQuery } from "./selection";
import { askedRevision, orThrow } from "./when";

/** The breadcrumb links for a key: to all keys, and to its parent prefix. */
export function trailOf(
  key: Uint8Array,
  revision?: number,
): { readonly text: string; readonly href: string }[] {
  const cut = Buffer.from(key).lastIndexOf("/", -2);
  const parent = key.subarray(0, cut + 1);

  return [
    { text: "Keys", href: prefixHref(new Uint8Array(0), revision) },
    ...(parent.length === 0 ? [] : [{ text: plainLine(parent, 80), href: prefixHref(parent, revision) }]),
  ];
}

/** The last part of a key, used as the title. */
export function titleOf(key: Uint8Array): string {
  const cut = Buffer.from(key).lastIndexOf("/", -2);
  return plainLine(key.subarray(cut + 1), 120);
}

export const keyPage: Page = {
  path: "/key",
  memory: "large",
  ...forReaders,
  allows: readsKey,
  async render(request): Promise<PageContent> {
    const { services, query } = request;
    const key = keyOf(query);
    const fresh = await services.browser.confirm();
    const revision = orThrow(await askedRevision(request, boundsOf(key, true)));
    const { revision: now, kv } = await getKey(request, key, revision ?? 0);
    const off = refusalOf(revision, fresh);
    const past = revision === undefined ? {} : { rev: revision };
    const hidden = kubernetesPart(key) === "secret" && !query.has("show");
    // While a change is unconfirmed, keeping it is the primary action.
    const editKind = pendingRollback(request, key) === undefined ? "primary" : "secondary";
    return {
      title: titleOf(key),
      trail: trailOf(key, revision),
      actions: <Actions keyBytes={key} kv={kv} past={past} off={off} editKind={editKind} />,
      liveFrom: revision === undefined ? stampHref(key, true) : undefined,
      // The banner links to other points in time, at which the key need not exist.
      status: kv === undefined && !query.has("step") && !query.has("time") ? 404 : 200,
      body: (
        <>
          {revision !== undefined && (
            <PastBanner
              request={request}
              revision={revision}
              now={now}
              href={(at) => keyHref(key, "", { ...at })}
            />
          )}
          {revision === undefined && <RollbackBanner request={request} keyBytes={key} />}
          <div id="key-details" data-part>
            {!fresh && <StaleNotice request={request} />}

            <p class="whole-key">
              <Bytes of={key} bytesMax={4_096} />
              {isUtf8(key) && <CopyButton text={Buffer.from(key).toString()} what="the key" />}
              {revision === undefined && (
                <ShownRevision
                  request={request}
                  bounds={boundsOf(key, true)}
                  revision={now}
                  href={keyHref(key, "", { view: query.text("view"), show: query.has("show") })}
                />
              )}
            </p>
            {kv === undefined ? (
              <Missing keyBytes={key} past={revision !== undefined} off={off} />
            ) : (
              <>
                <About
                  request={request}
                  kv={kv}
                  left={revision === undefined && fresh ? await secondsLeft(request, kv) : undefined}
                />
                {hidden ? (
                  <HiddenSecret href={keyHref(key, "", { ...past, show: true })}>
                    <p>Make sure that no one else can see your screen.</p>
                  </HiddenSecret>
                ) : (
                  await valueOf(request, kv, past)
                )}
              </>
            )}
          </div>
          <CommandsSection of={readCommands(request, key, revision)} />
        </>
      ),
    };
  },
};

function Actions({
  keyBytes,
  kv,
  past,
  off,
  editKind,
}: {
  readonly keyBytes: Uint8Array;
  readonly editKind: "primary" | "secondary";
  readonly kv: KeyValue | undefined;
  readonly past: { readonly rev?: number };
  readonly off: string | undefined;
}): Html {
  const exists = kv !== undefined;
  return (
    <>
      <LinkButton href={keyHref(keyBytes, "/history")} icon="history">
        History
      </LinkButton>
      <LinkButton href={address("/ui/watch", { ...parameter("prefix", keyBytes), exact: true })} icon="eye">
        Watch
      </LinkButton>
      {exists && (
        <LinkButton href={keyHref(keyBytes, "/value", past)} icon="download" download>
          Download
        </LinkButton>
      )}
      {exists && (
        <LinkButton
          href={`/ui/keys/rename?${selectionQuery({ prefix: keyBytes, ticked: { keys: [keyBytes], prefixes: [] } })}`}
          icon="text-cursor-input"
          reason={off}
        >
          Rename
        </LinkButton>
      )}
      {exists && (
        <LinkButton href={keyHref(keyBytes, "/delete")} icon="trash-2" reason={off}>
          Delete
        </LinkButton>
      )}
      {exists && <EditLink href={keyHref(keyBytes, "/edit")} off={off} kind={editKind} />}
    </>
  );
}

/** The button that opens the edit page (shortcut "e"). If writing is disabled, `off` says why. */
function EditLink({
  href,
  off,
  kind,
}: {
  readonly href: string;
  readonly kind: "primary" | "secondary";
  readonly off: string | undefined;
}): Html {
  return off === undefined ? (
    <a class={`button ${kind}`} href={href} data-key="e">
      <Icon name="pencil" />
      Edit value
    </a>
  ) : (
    <LinkButton href={href} kind={kind} icon="pencil" reason={off}>
      Edit value
    </LinkButton>
  );
}

function Missing({
  keyBytes,
  past,
  off,
}: {
  readonly keyBytes: Uint8Array;
  readonly past: boolean;
  readonly off: string | undefined;
}): Html {
  return (
    <Empty title={past ? "This key did not exist at that revision" : "This key does not exist"}>
      <p>If the key was deleted, its history may still contain earlier versions.</p>
      <div class="actions">
        <LinkButton href={keyHref(keyBytes, "/history")} icon="history">
          Show history
        </LinkButton>
        <LinkButton href={keyHref(keyBytes, "/edit")} icon="plus" reason={off}>
          Create key
        </LinkButton>
      </div>
    </Empty>
  );
}

/** How long the key page waits for a lease's remaining TTL before it renders without that figure. */
const leaseWaitMs = 800;

/**
 * The remaining seconds of a key's lease, as reported by the leader. Undefined when there is no answer in
 * time.
 */
async function secondsLeft(
  { services, call }: PageRequest,
  { lease }: KeyValue,
): Promise<bigint | undefined> {
  if (lease === 0n) return undefined;
  const asked = services.lease.describe(lease, 0, call).then(
    (found) => BigInt(found?.remainingSeconds ?? -1),
    () => undefined,
  );
  const timeout = new Promise<undefined>((resolve) => setTimeout(resolve, leaseWaitMs));
  return Promise.race([asked, timeout]);
}

function leaseWords({ lease }: KeyValue, left: bigint | undefined): string {
  if (lease === 0n) return "does not expire";
  if (left === undefined) return "expires with its lease";
  return left < 0n ? "lease expired" : `expires in ${written(spanOf(Number(left) * 1_000))} unless renewed`;
}

function About({
  request,
  kv,
  left,
}: {
  readonly request: PageRequest;
  readonly kv: KeyValue;
  readonly left: bigint | undefined;
}): Html {
  const { history } = request.services;
  const when = (revision: bigint): Html => {
    const timeMs = history.timeOf(revision);
    return (
      <>
        <span class="figure">{revision}</span>
        {timeMs !== undefined && (
          <span class="fact-help">
            <ExactTime atMs={timeMs} nowMs={request.nowMs} />
          </span>
        )}
      </>
    );
  };
  return (
    <Facts class="key-facts">
      <SizeFact label="Size" bytes={kv.value.length} />
      <Fact label="Version" help={kv.version === 1n ? "never modified" : "writes since creation"}>
        {countOf(kv.version)}
      </Fact>
      <Fact label="Changed at revision">{when(kv.modRevision)}</Fact>
      <Fact label="Changed by">
        <WriterName writer={history.writerOf(kv.modRevision)} />
      </Fact>
      <Fact label="Created at revision">{when(kv.createRevision)}</Fact>
      <Fact label="Lease" help={leaseWords(kv, left)}>
        {kv.lease === 0n ? "none" : <LeaseLink request={request} id={kv.lease} />}
      </Fact>
    </Facts>
  );
}

/** Renders the value in the format that the `view` parameter selects, such as text, JSON or hex. */
async function valueOf(request: PageRequest, kv: KeyValue, past: { readonly rev?: number }): Promise<Html> {
  const { query } = request;
  const natural = naturalView(kv.value);
  const asked = query.text("view");
  const view: ViewName = viewNames.find((name) => name === asked) ?? natural;
  const shown = query.has("show") ? { show: true } : {};
  const decoded = await decodeValue(kv.value, view);
  return (
    <section class="section value">
      <header>
        <h2>Value</h2>
        <nav class="tabs" aria-label="Value formats">
          {viewNames
            .filter(
              (name) =>
                name === view ||
                !(natural === "kubernetes" ? ["yaml", "gzip"] : ["kubernetes"]).includes(name),
            )
            .map((name) => (
              <a
                href={keyHref(kv.key, "", { ...past, ...shown, ...(name === natural ? {} : { view: name }) })}
                aria-current={name === view ? "true" : undefined}
              >
                {viewTitles[name]}
              </a>
            ))}
        </nav>
      </header>
      {decoded.ok ? (
        <>
          <Content
            of={decoded.bytes}
            label={`Value as ${viewTitles[view]}`}
            wrap={!["hex", "kubernetes", "yaml"].includes(view)}
            coloured={["kubernetes", "json", "yaml"].includes(view)}
          />
          {decoded.note !== undefined && <p class="muted note">{decoded.note}</p>}
          <Managers of={decoded.managers ?? []} nowMs={request.nowMs} />
        </>
      ) : (
        <p class="content-empty">{`Cannot display the value in this format. ${decoded.reason}`}</p>
      )}
    </section>
  );
}

function readCommands(request: PageRequest, key: Uint8Array, revision: number | undefined): Command[] {
  const at = revision === undefined ? "" : ` --rev=${revision}`;
  const query = revision === undefined ? "" : `?revision=${revision}`;
  return commands(ctl(request, `get --print-value-only${at}`, key), curlKey(request.origin, key, "", query));
}

/** Downloads the value without any conversion. */
export const keyValue: Page = {
  path: "/key/value",
  memory: "large",
  ...forReaders,
  allows: readsKey,
  async render(request) {
    const { services, query } = request;
    const key = keyOf(query);
    await services.browser.confirm();
    const revision = orThrow(await askedRevision(request, boundsOf(key, true)));
    const { kv } = await getKey(request, key, revision ?? 0);
    if (kv === undefined) throw new Problem("key-not-found", "The key does not exist at that revision.");
    const name =
      titleOf(key)
        .replace(/[^\w.-]+/g, "_")
        .slice(-80) || "value";
    return download(name, kv.value);
  },
};
