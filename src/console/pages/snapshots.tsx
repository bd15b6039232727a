/** @jsxImportSource #console */
/** Pages to take, download, check and delete snapshots on any member. They also show the restore command. */
import { AgeError } from "../../base/crypto/age/age-error";
import { parseRecipients, withoutIdentity } from "../../base/crypto/age/keys";
import { hex16 } from "../../base/ids";
import { type SnapshotInfo, snapshotOwner, snapshotTimeMs } from "../../service/snapshots/snapshot-info";
import type { ClusterView } from "../../service/status/cluster-status";
import type { Answer } from "../../api/http/answer";
import { Problem } from "../../api/http/problem";
import { encryptedSnapshotFile, snapshotFile } from "../../transport/http/snapshot-file";
import { Empty, NoticeBox, Section } from "../components/boxes";
import { Button, LinkButton } from "../components/button";
import { Confirmed } from "../components/confirmed";
import { Field, Form, QueryForm, SelectField, TextInput } from "../components/form";
import { Live } from "../components/live";
import { actionsColumn, Table } from "../components/table";
import { Amount, Commands, CommandsSection, Fact, Facts, Mono, SizeFact, Time } from "../components/values";
import type { Html } from "../html";
import { jobStarted, succeeded } from "../outcome";
import type { Action, Outcome, Page, PageContent, PageRequest } from "../page";
import { address } from "../query";
import { bytesOf, plural, written } from "../../base/text/format";
import { formatTime } from "../../base/text/time";
import { nameOfId } from "../words";
import { JobFacts, titleOfJob } from "./job";
import { curl, keelson } from "./keys/commands";

const forRoot = { section: "snapshots", permission: "root" } as const;
const trail = [{ text: "Snapshots", href: "/ui/snapshots" }];

/** How long a page waits for the answer of a member. */
const answerTimeoutMs = 1_500;
/** A member whose last status is older than this is not asked for its snapshots. */
const freshMs = 3_000;

function isSilent({ members, self }: ClusterView, id: string): boolean {
  return id !== self && members.some((one) => one.id === id && (one.ageMs ?? Infinity) > freshMs);
}

/** The snapshots of all members that answer. */
export function listOf({ services, call }: PageRequest): ReturnType<typeof services.snapshots.list> {
  const view = services.status.view(call);
  return services.snapshots.list(answerTimeoutMs, (id) => isSilent(view, id));
}

/** Identifies a snapshot to the reader: "taken at TIME on member m1". Both come from its name, so this works after deletion. */
export function snapshotOrigin({ services, call }: PageRequest, name: string): string {
  const member = nameOfId(services.status.view(call), hex16(snapshotOwner(name)));
  return `taken at ${formatTime(snapshotTimeMs(name))} on member ${member}`;
}

/** Warns that a list of snapshots lacks those of the members `ids`. */
export function Unreachable({
  view,
  ids,
}: {
  readonly view: ClusterView;
  readonly ids: readonly string[];
}): Html {
  if (ids.length === 0) return <></>;
  const names = ids.map((id) => nameOfId(view, id)).join(", ");
  return (
    <NoticeBox tone="warn" title={`${names} ${ids.length === 1 ? "is" : "are"} unreachable`}>
      <p>Snapshots on unreachable members are not listed.</p>
    </NoticeBox>
  );
}

const snapshots: Page = {
  ...forRoot,
  path: "/snapshots",
  memory: "small",
  live: true,
  async render(request): Promise<PageContent> {
    const { services, nowMs, query } = request;
    // The job is read first, so that the list has the snapshot if the job is shown as done.
    const job = services.jobs.get(query.text("job") ?? "");
    const { snapshots: all, silent } = await listOf(request);
    const view = services.status.view(request.call);
    return {
      title: "Snapshots",
      actions: (
        <LinkButton href="/ui/restore?source=file" icon="upload">
          Upload and restore a file
        </LinkButton>
      ),
      body: (
        <>
          <Unreachable view={view} ids={silent} />
          {job !== undefined && (
            <Live id="job" as="div">
              <section class="section first">
                <header>
                  <h2>{titleOfJob(job)}</h2>
                </header>
                <JobFacts job={job} />
              </section>
            </Live>
          )}
          <Form request={request} action="/snapshots/take" class="inline take">
            <SelectField
              label="Member"
              name="member"
              value={view.self}
              options={view.members
                .filter(({ id }) => !silent.includes(id))
                .map(({ id }) => ({
                  value: id,
                  text: `${nameOfId(view, id)}${id === view.leader ? " (leader)" : ""}`,
                }))}
            />
            <Button kind="primary" icon="archive">
              Take a snapshot
            </Button>
          </Form>
          <p class="muted note">
            The snapshot is stored in the member's data directory, so it does not survive a failure of that
            disk. Download it, or schedule backups.
          </p>
          {/* The rows' buttons submit this form, because live content cannot contain a session's token. */}
          <Form request={request} action="/restore/open" id="restore-snapshot" class="bare" />
          <Live id="snapshots" as="div" class="section">
            <Table
              caption="Snapshots of all members, newest first"
              columns={[
                {
                  head: "Taken",
                  names: true,
                  cell: (one) => (
                    <a href={hrefOf(one)}>
                      <FullTime atMs={one.takenAtMs} />
                    </a>
                  ),
                },
                { head: "Member", priority: 1, cell: (one) => nameOfId(view, one.member) },
                { head: "Age", cell: (one) => <Time atMs={one.takenAtMs} nowMs={nowMs} coarse /> },
                { head: "Revision", numeric: true, cell: (one) => one.revision },
                { head: "Size", numeric: true, cell: (one) => <Amount of={bytesOf(one.bytes)} /> },
                actionsColumn((one: SnapshotInfo) => (
                  <span class="row-actions">
                    <Button form="restore-snapshot" name="snapshot" value={one.name}>
                      Preview restore
                    </Button>
                    <LinkButton href={`${hrefOf(one)}/content`} kind="quiet" download>
                      Download
                    </LinkButton>
                    <LinkButton href={`${hrefOf(one)}/delete`} kind="quiet">
                      Delete
                    </LinkButton>
                  </span>
                )),
              ]}
              rows={all}
              rowHref={hrefOf}
              empty={
                <Empty title="No snapshots yet">
                  <p>Take a snapshot before a risky change, such as an upgrade.</p>
                </Empty>
              }
            />
          </Live>
          <CommandsSection
            of={["snapshot list", "snapshot take", "snapshot save snapshot.db"].map((command) =>
              keelson(request, command),
            )}
          />
        </>
      ),
    };
  },
};

function hrefOf({ name }: SnapshotInfo): string {
  return `/ui/snapshots/${name}`;
}

/** Always has the date, unlike `ExactTime`, so that the rows of a list look alike. */
export function FullTime({ atMs }: { readonly atMs: number }): Html {
  return <time datetime={new Date(atMs).toISOString()}>{formatTime(atMs)}</time>;
}

async function infoOf({ path, services }: PageRequest): Promise<SnapshotInfo> {
  const info = await services.snapshots.info(path["name"] ?? "", answerTimeoutMs);
  if (info === undefined)
    throw new Problem("not-found", "Snapshot not found.", {
      fix: "The snapshot may have been deleted. Choose another one from the list.",
    });
  return info;
}

function recipientProblem(given: string | undefined): string | undefined {
  try {
    if (given !== undefined) parseRecipients(given.split(","));
    return undefined;
  } catch (error) {
    if (error instanceof AgeError) return error.message;
    throw error;
  }
}

const snapshot: Page = {
  ...forRoot,
  path: "/snapshots/:name",
  memory: "small",
  live: true,
  async render(request): Promise<PageContent> {
    const { services, nowMs, query } = request;
    const info = await infoOf(request);
    const job = services.jobs.get(query.text("job") ?? "");
    const recipient = query.text("recipient");
    const problem = recipientProblem(recipient);
    return {
      title: `Snapshot ${snapshotOrigin(request, info.name)}`,
      trail,
      ...(problem !== undefined && { status: 422, liveFrom: hrefOf(info) }),
      actions: (
        <>
          <LinkButton href={`${hrefOf(info)}/delete`} icon="trash-2">
            Delete
          </LinkButton>
          <LinkButton href={`${hrefOf(info)}/content`} kind="primary" icon="download" download>
            Download
          </LinkButton>
        </>
      ),
      body: (
        <>
          <Facts class="key-facts">
            <Fact label="Taken">
              <Time atMs={info.takenAtMs} nowMs={nowMs} />
            </Fact>
            <Fact label="Revision" help={`Log index ${info.appliedIndex}`}>
              {info.revision}
            </Fact>
            <SizeFact label="Size" bytes={info.bytes} />
            <Fact label="Name">
              <Mono text={info.name} charactersMax={14} copy />
            </Fact>
            <Fact
              label={
                info.fileSha256 === undefined
                  ? "SHA-256 (excluding the last 32 bytes)"
                  : "SHA-256 of the file"
              }
            >
              <Mono text={info.fileSha256 ?? info.sha256} charactersMax={14} copy />
            </Fact>
          </Facts>
          <Section
            title="Integrity"
            lead="The member that stores the snapshot reads the whole file and verifies its checksum."
          >
            {job !== undefined && (
              <Live id="job" as="div">
                <JobFacts job={job} />
              </Live>
            )}
            <Form request={request} action={`/snapshots/${info.name}/verify`} class="bare">
              <Button icon="shield-check">Verify</Button>
            </Form>
            <Commands
              of={[
                verifyCommand(request, info.name),
                curl(request.origin, `/snapshots/${info.name}/verify`, "-X POST"),
              ]}
            />
          </Section>
          <Section
            title="Restore"
            lead="A preview compares the snapshot with the store and changes nothing. From there, you can restore some keys or the whole store."
          >
            <Form request={request} action="/restore/open" class="bare">
              <Button name="snapshot" value={info.name} icon="git-compare">
                Preview restore
              </Button>
            </Form>
            <Commands of={[keelson(request, `restore --snapshot ${info.name} --dry-run`)]} />
          </Section>
          <Section title="Encrypted download">
            <QueryForm action={`/snapshots/${info.name}/content`}>
              <Field
                label="Recipient"
                for="recipient"
                problem={problem}
                help="An age public key. Separate multiple keys with commas."
              >
                <div class="actions">
                  <TextInput
                    id="recipient"
                    name="recipient"
                    value={recipient && withoutIdentity(recipient)}
                    invalid={problem !== undefined}
                    autofocus={problem !== undefined}
                    pattern="\s*age1[0-9a-z, ]+"
                    placeholder="age1…"
                    width={34}
                    mono
                    required
                  />
                  <Button icon="download">Encrypt and download</Button>
                </div>
              </Field>
            </QueryForm>
          </Section>
          <Section
            title="Restore to a new cluster"
            lead="Stop the old members first, so that clients cannot write to both clusters."
          >
            <Commands
              title="Download the snapshot, create a data directory, and start a member"
              of={restoreCommands(request, info)}
            />
            <p class="muted note">
              For a cluster with several members, see{" "}
              <a href="/ui/help/restore#restore-from-a-snapshot-file">Restore from a snapshot file</a>.
            </p>
          </Section>
        </>
      ),
    };
  },
};

const verifyCommand = (request: PageRequest, name: string) =>
  keelson(request, "snapshot verify --stored", name);
const deleteCommand = (request: PageRequest, name: string) => keelson(request, "snapshot delete --yes", name);

function restoreCommands(request: PageRequest, { name }: SnapshotInfo): { tool: string; text: string }[] {
  const file = `${name}.db`;
  return [
    keelson(request, "snapshot download", name, file),
    {
      tool: "keelson",
      text: `keelson snapshot restore ${file} --data-dir restored`,
    },
    { tool: "keelson", text: "keelson --data-dir restored" },
  ];
}

const takeSnapshot: Action = {
  ...forRoot,
  path: "/snapshots/take",
  memory: "small",
  worksWithoutQuorum: true,
  run(request): Outcome {
    const { form, services, call } = request;
    const id = form.text("member") ?? "";
    const view = services.status.view(call);
    if (!view.members.some((member) => member.id === id))
      throw new Problem("member-not-found", "Member not found.");
    if (isSilent(view, id))
      throw new Problem("conflict", `${nameOfId(view, id)} is unreachable.`, {
        fix: "Choose another member.",
      });
    const job = services.jobs.start("snapshot", call, async (context) => {
      const taken = await services.snapshots.take(BigInt(`0x${id}`), context);
      return { name: taken.name, revision: String(taken.revision) };
    });
    return jobStarted(
      address("/ui/snapshots", { job: job.id }),
      keelson(request, `snapshot take --member ${id}`),
    );
  },
};

const verifySnapshot: Action = {
  ...forRoot,
  path: "/snapshots/:name/verify",
  memory: "small",
  worksWithoutQuorum: true,
  async run(request): Promise<Outcome> {
    const { services } = request;
    const { name } = await infoOf(request);
    const job = services.jobs.start("verify", request.call, (context) =>
      services.snapshots.verify(name, context),
    );
    return jobStarted(address(`/ui/snapshots/${name}`, { job: job.id }), verifyCommand(request, name));
  },
};

const deleteSnapshotPage: Page = {
  ...forRoot,
  path: "/snapshots/:name/delete",
  memory: "small",
  async render(request): Promise<PageContent> {
    const info = await infoOf(request);
    const { snapshots: all } = await listOf(request);
    const newer = all.filter(
      ({ takenAtMs, name }) => takenAtMs >= info.takenAtMs && name !== info.name,
    ).length;
    return {
      title: "Delete this snapshot?",
      trail,
      body: (
        <Confirmed
          request={request}
          action={`/snapshots/${info.name}/delete`}
          effect={
            <p>
              {`The snapshot ${snapshotOrigin(request, info.name)} (revision ${info.revision}, ${written(bytesOf(info.bytes))}) will be deleted. `}
              {all.length === 1
                ? "This is the only stored snapshot."
                : newer === 0
                  ? `This is the newest of ${all.length} snapshots. The others do not contain the latest changes.`
                  : `${plural(newer, "newer snapshot")} will remain.`}
              {" Downloaded copies are not affected. This cannot be undone."}
            </p>
          }
          danger
          verb="Delete snapshot"
          back={hrefOf(info)}
          commands={[
            deleteCommand(request, info.name),
            curl(request.origin, `/snapshots/${info.name}`, "-X DELETE"),
          ]}
        />
      ),
    };
  },
};

const deleteSnapshot: Action = {
  ...forRoot,
  path: "/snapshots/:name/delete",
  memory: "small",
  worksWithoutQuorum: true,
  async run(request): Promise<Outcome> {
    const info = await infoOf(request);
    const deleted = await request.services.snapshots.remove(info.name);
    const text = deleted
      ? `Deleted the snapshot ${snapshotOrigin(request, info.name)}`
      : "The snapshot was already deleted";
    return succeeded("/ui/snapshots", text, deleteCommand(request, info.name));
  },
};

/** Downloads the snapshot from the member that has it. */
const snapshotContent: Page = {
  ...forRoot,
  path: "/snapshots/:name/content",
  memory: "large",
  audited: true,
  async render(request): Promise<Answer | PageContent> {
    const info = await infoOf(request);
    const recipient = request.query.text("recipient");
    if (recipientProblem(recipient) !== undefined) return snapshot.render(request);
    if (recipient !== undefined) return encryptedSnapshotFile(request.services, info, recipient);
    return snapshotFile(request.services, info, (name) => request.header(name));
  },
};

export const snapshotPages: readonly Page[] = [snapshots, snapshot, deleteSnapshotPage, snapshotContent];
export const snapshotActions: readonly Action[] = [takeSnapshot, verifySnapshot, deleteSnapshot];
