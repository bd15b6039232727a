/** @jsxImportSource #console */
/** The start of every restore: the user chooses a source to preview. */
import type { Preview } from "../../../service/restore/preview";
import { decryptedUpload } from "../../../service/restore/identities";
import { Problem } from "../../../api/http/problem";
import { Section } from "../../components/boxes";
import { Button } from "../../components/button";
import { Field, Form, Select } from "../../components/form";
import { Table } from "../../components/table";
import { Bytes, Commands, Mono } from "../../components/values";
import type { Html } from "../../html";
import type { Action, Outcome, Page, PageContent, PageRequest, PostRequest } from "../../page";
import { bytesOf, written } from "../../../base/text/format";
import { formatTime } from "../../../base/text/time";
import { IdentityField, postedIdentities } from "../identity-field";
import { errorOf, listingWaitMs, readListing } from "../backups/listing";
import { keelson } from "../keys/commands";
import { base64Url, parameter } from "../keys/list-url";
import { listOf, namesOf } from "../snapshots";
import { forRoot, home, postedPrefix, prefixOf, previewHref, previewOf } from "./common";
import { BackupSection, PointSection, type Rejected } from "./from-backups";
import { Unconfirmed } from "./replace";

/** Upload limit for browsers without JavaScript. They send the snapshot in a form, which is read into memory. */
const formBytesMax = 32 * 1024 ** 2;

export const choosePage: Page = {
  ...forRoot,
  path: "/restore",
  render: (request) =>
    chooseContent(request, prefixOf(request), request.query.text("from")?.trim() || undefined),
};

export async function chooseContent(
  request: PageRequest,
  prefix: Uint8Array,
  from: string | undefined,
  rejected?: Rejected,
): Promise<PageContent> {
  const { backups } = request.services;
  const { destinations } = await backups.status();
  const [first] = destinations;
  const [stored, listing] = await Promise.all([
    listOf(request),
    from === undefined ? first && backups.recentList(first, listingWaitMs) : readListing(request, from),
  ]);
  const scheduled = destinations.map(({ destination }) => destination);
  const sources = {
    request,
    prefix,
    from,
    scheduled,
    destination: from ?? first?.destination,
    listing,
    rejected,
  };
  return {
    title: "Restore",
    status: rejected !== undefined || (from !== undefined && errorOf(listing) !== undefined) ? 422 : 200,
    body: (
      <div class="restore">
        <Unconfirmed request={request} />
        <p class="lead">
          Choose a source to preview its differences from{" "}
          {prefix.length === 0 ? "the store" : <Bytes of={prefix} />}. Nothing changes until you restore keys
          or replace the whole store.
        </p>
        <Opened request={request} />
        <PointSection {...sources} />
        <BackupSection {...sources} />
        <SnapshotSection request={request} prefix={prefix} stored={stored} />
        <FileSection request={request} prefix={prefix} />
        <div class="section">
          <Commands
            of={['--to-time "5 min ago"', ...(first === undefined ? [] : ["--latest"])].map((source) =>
              keelson(request, `restore ${source} --dry-run`),
            )}
          />
        </div>
      </div>
    ),
  };
}

interface SectionProps {
  readonly request: PageRequest;
  readonly prefix: Uint8Array;
}

function SnapshotSection({
  request,
  prefix,
  stored: { snapshots, silent },
}: SectionProps & { readonly stored: Awaited<ReturnType<typeof listOf>> }): Html {
  const names = namesOf(request);
  const options = snapshots.map(({ name, takenAtMs, revision, bytes, member }) => ({
    value: name,
    text: `${formatTime(takenAtMs)}, revision ${revision}, ${written(bytesOf(bytes))}, on ${names.get(member) ?? member}`,
  }));
  return (
    <Section title="Stored snapshot">
      {options.length === 0 ? (
        <p class="muted">No stored snapshots.</p>
      ) : (
        <Form request={request} action="/restore/open" class="inline">
          <input type="hidden" name="prefix64" value={base64Url(prefix)} />
          <Field label="Snapshot" for="snapshot">
            <Select id="snapshot" name="snapshot" options={options} />
          </Field>
          <Button icon="git-compare">Preview snapshot</Button>
        </Form>
      )}
      {silent.length > 0 && (
        <p class="muted note">{`Snapshots on unreachable members are not listed: ${silent.map((id) => names.get(id) ?? id).join(", ")}.`}</p>
      )}
    </Section>
  );
}

function FileSection({ request, prefix }: SectionProps): Html {
  return (
    <Section title="File">
      <Form request={request} action="/restore/upload" upload id="snapshot-upload">
        <input type="hidden" name="prefix64" value={base64Url(prefix)} />
        <Field
          label="Snapshot file"
          for="file"
          help={
            <>
              A Keelson or etcd snapshot.{" "}
              <span class="without-script">Without JavaScript, the limit is 32 MiB.</span>
            </>
          }
        >
          <input id="file" name="file" type="file" required aria-describedby="file-help" />
        </Field>
        <IdentityField purpose="Required if the file is encrypted with age." />
        <Button icon="upload">Upload and preview</Button>
        <p id="upload-state" role="status" />
      </Form>
    </Section>
  );
}

function Opened({ request }: { readonly request: PageRequest }): Html {
  const previews = request.services.previews.list().filter(({ error }) => error === undefined);
  if (previews.length === 0) return <></>;
  const hrefOf = (one: Preview) => previewHref(one, "", parameter("prefix", prefixOf(request)));
  return (
    <Section
      title="Open previews"
      lead="A preview uses disk space on this member until you close it or it has been idle for 30 minutes."
    >
      <Table
        caption="Open previews on this member"
        rows={previews}
        rowHref={hrefOf}
        columns={[
          {
            head: "Source",
            names: true,
            cell: (one) => (
              <a href={hrefOf(one)}>
                <Mono text={one.source} charactersMax={60} />
              </a>
            ),
          },
          { head: "Revision", numeric: true, cell: ({ facts }) => facts?.revision ?? "Opening" },
          {
            head: "Actions",
            priority: 1,
            bare: true,
            headContent: <span class="unseen">Actions</span>,
            cell: ({ id }) => (
              <Form request={request} action={`/restore/${id}/close`} class="bare row-form">
                <Button>Close</Button>
              </Form>
            ),
          },
        ]}
      />
    </Section>
  );
}

export function opened(preview: Preview, request: PostRequest): Outcome {
  return {
    kind: "done",
    to: previewHref(preview, "/progress", parameter("prefix", postedPrefix(request))),
  };
}

export const openSnapshot: Action = {
  ...forRoot,
  path: "/restore/open",
  worksWithoutQuorum: true,
  async run(request): Promise<Outcome> {
    const { form, services, call } = request;
    const before = form.text("before");
    if (before !== undefined) return opened(await services.previews.openBefore(before, call), request);
    const info = await services.snapshots.info(form.text("snapshot") ?? "");
    if (info === undefined)
      throw new Problem("not-found", "Snapshot not found.", { fix: "Choose another snapshot." });
    return opened(services.previews.openKept(info, call), request);
  },
};

export const uploadSnapshot: Action = {
  ...forRoot,
  path: "/restore/upload",
  worksWithoutQuorum: true,
  bodyBytesMax: formBytesMax,
  streamed: true,
  async run(request): Promise<Outcome> {
    const { form, pieces, services, call } = request;
    const file = form.file("file");
    const content = pieces ?? (file && [file.bytes]);
    if (content === undefined)
      throw new Problem("bad-body", "No file was uploaded.", { fix: "Choose a snapshot file." });
    const name = file?.name || form.text("file") || "the uploaded file";
    const decrypted = decryptedUpload(content, postedIdentities(request));
    return opened(await services.previews.upload(name, decrypted, call), request);
  },
};

export const closeSnapshot: Action = {
  ...forRoot,
  path: "/restore/:id/close",
  worksWithoutQuorum: true,
  personal: true,
  run(request): Outcome {
    request.services.previews.close(previewOf(request).id);
    return { kind: "done", to: home.href };
  },
};
