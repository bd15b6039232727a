/** @jsxImportSource #console */
/** The start of every restore: the user chooses a source to preview. */
import type { Preview } from "../../../service/restore/preview";
import { decryptedUpload } from "../../../service/restore/identities";
import { Problem } from "../../../api/http/problem";
import { Empty, Section } from "../../components/boxes";
import { Button } from "../../components/button";
import { ChoiceLinks } from "../../components/choice-links";
import { Field, Form, Select } from "../../components/form";
import { Table } from "../../components/table";
import { Bytes, Commands, Mono } from "../../components/values";
import type { Html } from "../../html";
import type { Action, Outcome, Page, PageContent, PageRequest, PostRequest } from "../../page";
import { address } from "../../query";
import { bytesOf, written } from "../../../base/text/format";
import { formatTime } from "../../../base/text/time";
import { IdentityField, postedIdentities } from "../identity-field";
import { keelson } from "../keys/commands";
import { base64Url, parameter } from "../keys/list-url";
import { listOf, namesOf } from "../snapshots";
import { flagText } from "./commands";
import { forRoot, home, postedPrefix, prefixOf, previewHref, previewOf } from "./common";
import { PreviewButton, RestoreSteps, type SourceForm } from "./flow";
import { archiveSource, type Rejected } from "./from-backups";
import { Unconfirmed } from "./replace";

/** Upload limit for browsers without JavaScript. They send the snapshot in a form, which is read into memory. */
const formBytesMax = 32 * 1024 ** 2;

const sources = {
  point: "Point in time",
  backup: "Backup",
  snapshot: "Stored snapshot",
  file: "Snapshot file",
} as const;
type SourceKind = keyof typeof sources;
const sourceKinds = Object.keys(sources) as SourceKind[];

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
  const chosen =
    rejected?.form ?? sourceKinds.find((kind) => kind === request.query.text("source")) ?? "point";
  const { form, command, isInvalid } = await (chosen === "snapshot"
    ? snapshotSource(request, prefix)
    : chosen === "file"
      ? fileSource(request, prefix)
      : archiveSource(chosen, { request, prefix, from, rejected }));
  return {
    title: "Restore",
    status: isInvalid === true ? 422 : 200,
    body: (
      <div class="restore">
        <Unconfirmed request={request} />
        <RestoreSteps current="source" />
        <p class="lead">
          A preview shows how the source differs from{" "}
          {prefix.length === 0 ? "the store" : <Bytes of={prefix} />}, and changes nothing.
        </p>
        <ChoiceLinks
          label="Source"
          of={sourceKinds.map((source) => ({
            text: sources[source],
            href: address(home.href, { source, from, ...parameter("prefix", prefix) }),
            chosen: source === chosen,
          }))}
        />
        <div class="stack">{form}</div>
        <Opened request={request} />
        {command !== undefined && (
          <div class="section">
            <Commands of={[keelson(request, `restore ${command} --dry-run`)]} />
          </div>
        )}
      </div>
    ),
  };
}

async function snapshotSource(request: PageRequest, prefix: Uint8Array): Promise<SourceForm> {
  const { snapshots, silent } = await listOf(request);
  const names = namesOf(request);
  const options = snapshots.map(({ name, takenAtMs, revision, bytes, member }) => ({
    value: name,
    text: `${formatTime(takenAtMs)}, revision ${revision}, ${written(bytesOf(bytes))}, on ${names.get(member) ?? member}`,
  }));
  return {
    command: flagText("snapshot", snapshots[0]?.name)[0],
    form: (
      <>
        {options.length === 0 ? (
          <Empty title="No stored snapshots" />
        ) : (
          <Form request={request} action="/restore/open">
            <input type="hidden" name="prefix64" value={base64Url(prefix)} />
            <Field label="Snapshot" for="snapshot">
              <Select id="snapshot" name="snapshot" options={options} />
            </Field>
            <PreviewButton />
          </Form>
        )}
        {silent.length > 0 && (
          <p class="muted">{`Snapshots on unreachable members are not listed: ${silent.map((id) => names.get(id) ?? id).join(", ")}.`}</p>
        )}
      </>
    ),
  };
}

function fileSource(request: PageRequest, prefix: Uint8Array): SourceForm {
  return {
    command: "--file snapshot.db",
    form: (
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
        <PreviewButton />
        <p id="upload-state" role="status" />
      </Form>
    ),
  };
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
