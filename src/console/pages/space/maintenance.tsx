/** @jsxImportSource #console */
/** Compaction and defragmentation: their previews, their actions and their progress. */
import { create } from "@bufbuild/protobuf";
import { CompactionRequestSchema } from "../../../proto/gen/etcd/rpc_pb";
import { Problem } from "../../../api/http/problem";
import { NoticeBox } from "../../components/boxes";
import { Button, CancelButton } from "../../components/button";
import { Field, Form, TextInput } from "../../components/form";
import { Live } from "../../components/live";
import { State } from "../../components/state";
import { Amount, Commands, Fact, Facts, SizeFact, Time } from "../../components/values";
import { WatchingClients } from "../../components/watchers";
import type { Html } from "../../html";
import { succeeded } from "../../outcome";
import type { Action, Page, PageContent, PageRequest } from "../../page";
import { zoneHelp } from "../../time-zone";
import { address } from "../../query";
import { bytesOf, countOf, plural, written } from "../../../base/text/format";
import { parseAgeMs } from "../../../base/text/time";
import { faultOfName } from "../../../base/domain/history-point";
import { joinSentences } from "../../../base/text/sentences";
import { ctl, curl, keelson } from "../keys/commands";
import { revisionOfText } from "../keys/when";

/**
 * How long a page waits for the scan of space usage before it renders. A slower scan's result is sent as a live update.
 */
export const waitMs = 30;
const forRoot = { section: "space", permission: "root" } as const;
const trail = [{ text: "Space", href: "/ui/space" }];
/** Candidates for the form's default compaction point. The preview picks the first that would remove any history. */
const suggestions = ["1 h ago", "5 min ago", "now"];

export function Counting(): Html {
  return (
    <p class="counting">
      <State tone="muted" icon="loader-circle">
        Calculating…
      </State>{" "}
      <span class="without-script">Reload the page to see the result.</span>
    </p>
  );
}

/** Shows the progress of a running compaction or defragmentation. */
export function Progress({ request: { services, query } }: { readonly request: PageRequest }): Html {
  const job = services.jobs.get(query.text("job") ?? "");
  return (
    <Live id="progress" as="div" class="space-progress" still>
      {services.space.isCompacting ? (
        <State tone="muted" icon="loader-circle">
          Compaction is removing old versions. The space is reclaimed when it finishes.
        </State>
      ) : job?.state === "running" ? (
        <State
          tone="muted"
          icon="loader-circle"
        >{`Defragmenting: ${written(bytesOf(job.done))} of ${written(bytesOf(job.total))} reclaimed`}</State>
      ) : job?.state === "done" ? (
        <State tone="ok">{`Defragmented: ${written(bytesOf(job.done))} reclaimed`}</State>
      ) : (
        job !== undefined && <NoticeBox tone="bad" title={`Defragmentation did not complete: ${job.error}`} />
      )}
    </Live>
  );
}

async function targetOf(request: PageRequest, text: string): Promise<number | Problem> {
  const { revision: newest, compactedRevision } = request.services.store;
  const revision = (await revisionOfText(request, text)) ?? newest;
  if (revision instanceof Problem || revision > compactedRevision) return revision;
  return new Problem("compacted", `History has already been compacted up to revision ${compactedRevision}.`);
}

async function chosenTarget(
  request: PageRequest,
  given: string | undefined,
): Promise<{ text: string; target: number | Problem }> {
  for (const text of given === undefined ? suggestions : []) {
    const target = await targetOf(request, text);
    if (typeof target === "number") return { text, target };
  }
  return { text: given ?? "now", target: await targetOf(request, given ?? "now") };
}

const compactPreview: Page = {
  ...forRoot,
  path: "/space/compact",
  memory: "small",
  render: (request) => preview(request, request.query.text("to")),
};

async function preview(request: PageRequest, given: string | undefined): Promise<PageContent> {
  const { text, target } = await chosenTarget(request, given);
  const problem = target instanceof Problem ? joinSentences(target.message, target.details.fix) : undefined;
  return {
    title: "Compact history",
    trail,
    status: problem !== undefined && given !== undefined ? 422 : 200,
    liveFrom:
      typeof target === "number" ? address("/ui/space/compact/gain", { revision: target }) : undefined,
    body: (
      <Form request={request} action="/space/compact" class="bare stack narrow-page">
        <p>
          Compaction removes older versions and deleted keys on all members. Current values are not affected.
          This cannot be undone.
        </p>
        <input type="hidden" name="previewed" value={text} />
        <Field
          label="Remove history before"
          for="to"
          problem={problem}
          help={`A revision, a moment name, or a time such as now, 1 h ago or 15:40. ${zoneHelp(request)}`}
        >
          <div class="row">
            <TextInput id="to" name="to" value={text} width={22} invalid={problem !== undefined} />
            <Button>Preview</Button>
          </div>
        </Field>

        {typeof target === "number" && (await consequences(request, target))}
      </Form>
    ),
  };
}

/**
 * Supplies the live updates of the compaction preview. Its parameter is a fixed revision, because a time like "5 min
 * ago" could mean a different revision at each update.
 */
const compactGain: Page = {
  ...forRoot,
  path: "/space/compact/gain",
  memory: "large",
  live: true,
  render: async (request) => ({
    title: "Compaction estimate",
    trail,
    body: await gain(request, request.query.number("revision") ?? request.services.store.revision),
  }),
};

async function gain({ services: { space, store }, call }: PageRequest, revision: number): Promise<Html> {
  if (revision <= store.compactedRevision)
    return (
      <Live id="gain" as="div" still>
        This revision has already been compacted.
      </Live>
    );
  const found = (await space.glance("", revision, waitMs, call))?.compactable;
  return (
    <Live id="gain" as="div" still>
      {found === undefined ? (
        <Counting />
      ) : found.versions === 0 ? (
        "none (no old versions before this revision)"
      ) : (
        <>
          about <Amount of={bytesOf(found.bytes)} />
          {` in ${plural(found.versions, "version")}`}
        </>
      )}
    </Live>
  );
}

async function consequences(request: PageRequest, revision: number): Promise<Html> {
  const { services, call, nowMs } = request;
  const [freed, behind, { retained: moments, warning }] = await Promise.all([
    gain(request, revision),
    services.watchers.behind(revision, call),
    services.moments.forecast(revision, call),
  ]);
  const reach = (oldest: number) => {
    // Revision 1 is the empty store and has no timestamp, so use revision 2 instead.
    const atMs = services.history.timeOf(BigInt(Math.max(2, oldest)));
    return (
      <>
        {`revision ${oldest}`}
        {atMs !== undefined && (
          <>
            , written <Time atMs={atMs} nowMs={nowMs} />
          </>
        )}
      </>
    );
  };
  return (
    <>
      <Facts class="list">
        <Fact label="Space freed">{freed}</Fact>
        <Fact label="History starts at">{reach(Math.max(1, services.store.compactedRevision))}</Fact>
        <Fact label="After compaction">{reach(revision)}</Fact>
        <Fact label="Watches canceled">
          {behind.watches === 0
            ? behind.silent.length === 0
              ? "none"
              : "none on reachable members"
            : countOf(behind.watches)}
        </Fact>
      </Facts>
      <WatchingClients found={behind} />
      {warning !== undefined && <NoticeBox tone="bad" title={warning} />}
      {moments.length > 0 && (
        <NoticeBox
          tone="warn"
          title={`${plural(moments.length, "moment is", "moments are")} older than this revision`}
        >
          <p>{`The versions required by “${moments.join("”, “")}” are retained, so less space is freed.`}</p>
        </NoticeBox>
      )}

      <div class="actions">
        <Button
          kind="danger"
          name="revision"
          value={String(revision)}
        >{`Compact at revision ${revision}`}</Button>
        <CancelButton href="/ui/space" />
      </div>

      <Commands of={[keelson(request, "space compact --yes", String(revision))]} />
    </>
  );
}

const compact: Action = {
  ...forRoot,
  path: "/space/compact",
  memory: "small",
  async run(request) {
    const { form, services, call } = request;
    const revision = form.text("revision");
    // If the user edited the "to" field after the preview, `revision` no longer matches it. Show a new preview.
    if (revision === undefined || form.text("to") !== form.text("previewed")) {
      return { kind: "page", content: await preview(request, form.text("to")) };
    }
    if (!/^[1-9]\d{0,14}$/.test(revision))
      throw new Problem("bad-body", "The form does not contain a valid revision.", {
        fix: "Open the preview again.",
      });
    const { warning } = await services.moments.forecast(Number(revision), call);
    const [to, text] = [form.text("to")?.trim() || "now", `Compacted at revision ${revision}`];
    const isPortable = to === "now" || parseAgeMs(to) !== undefined || faultOfName(to) === undefined;
    await services.kv.compact(create(CompactionRequestSchema, { revision: BigInt(revision) }), call);
    return succeeded(
      "/ui/space",
      text,
      keelson(request, "space compact --yes", isPortable ? to : revision),
      warning,
    );
  },
};

const defragmentPreview: Page = {
  ...forRoot,
  path: "/space/defragment",
  memory: "small",
  render(request) {
    const { services, call, origin } = request;
    const { databaseBytes, databaseBytesInUse } = services.space.own(call);
    return {
      title: "Defragment this member",
      trail,
      body: (
        <div class="stack narrow-page">
          <p>
            Defragmentation returns the free pages of the database to the file system. The member continues to
            serve requests, and no keys or versions are removed. Members also defragment automatically after a
            compaction.
          </p>
          <Facts class="list">
            <Fact label="Reclaimable space">
              {databaseBytes === databaseBytesInUse ? (
                <>
                  none; <a href="/ui/space/compact">compact the history</a> to free pages
                </>
              ) : (
                <Amount of={bytesOf(databaseBytes - databaseBytesInUse)} />
              )}
            </Fact>
            <SizeFact label="Current file size" bytes={databaseBytes} />
            <SizeFact label="After defragmentation" bytes={databaseBytesInUse} />
          </Facts>
          <Form request={request} action="/space/defragment">
            <div class="actions">
              <Button kind="primary">Defragment</Button>
              <CancelButton href="/ui/space" />
            </div>
          </Form>
          <Commands of={[ctl(request, "defrag"), curl(origin, "/maintenance/defragment", "-X POST")]} />
        </div>
      ),
    };
  },
};

const defragment: Action = {
  ...forRoot,
  path: "/space/defragment",
  memory: "small",
  worksWithoutQuorum: true,
  run(request) {
    const {
      services: { jobs, maintenance },
      call,
    } = request;
    const { id } = jobs.start("defragment", call, (job) =>
      maintenance.defragment({}, job, job).then(() => ({})),
    );
    return { kind: "done", to: address("/ui/space", { job: id }), command: ctl(request, "defrag")!.text };
  },
};

export const maintenancePages: readonly Page[] = [compactPreview, compactGain, defragmentPreview];
export const maintenanceActions: readonly Action[] = [compact, defragment];
