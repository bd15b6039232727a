/** @jsxImportSource #console */
/** The status and list of scheduled backups. Live updates use cached listings, to limit the load on destinations. */
import { backupStateOf, lossText } from "../../../backup/backup-state";
import { scheduleTexts } from "../../../config/backups/schedule";
import type { RecentListing } from "../../../service/backups/recent-listings";
import type { BackupSchedule } from "../../../destination/options";
import type { DestinationStatus } from "../../../service/backups/backups";
import { Empty, NoticeBox, Section } from "../../components/boxes";
import { Button, LinkButton } from "../../components/button";
import { Form } from "../../components/form";
import { Live } from "../../components/live";
import { State } from "../../components/state";
import { CommandsSection, Fact, Facts, Time } from "../../components/values";
import type { Html } from "../../html";
import { jobStarted } from "../../outcome";
import type { Action, Page, PageRequest } from "../../page";
import { address } from "../../query";
import { bytesOf, plural, spanOf, written } from "../../../base/text/format";
import { JobFacts } from "../job";
import { curl, keelson } from "../keys/commands";
import { BackupTable, listingWaitMs, RestoreForm } from "./listing";
import { BackupProblem } from "./problem";

export const backupsArea = { section: "backups", permission: "root" } as const;

const shownBackupsMax = 10;

export const statusPage: Page = {
  ...backupsArea,
  path: "/backups",
  memory: "small",
  live: true,
  async render(request) {
    const { services, query, origin, nowMs } = request;
    const { backups } = services;
    // Listing comes first, because it raises the alarm if the newest backup is gone.
    const waitMs = query.has("cached") ? undefined : listingWaitMs;
    const listings = new Map(
      await Promise.all(
        backups
          .local()
          .destinations.map(async (one) => [one.destination, await backups.recentList(one, waitMs)] as const),
      ),
    );
    const { schedule, recipients, destinations, isStale } = await backups.status();
    if (schedule === undefined) return { title: "Backups", body: <NoSchedule request={request} /> };
    const job = services.jobs.get(query.text("job") ?? "");
    return {
      title: "Backups",
      liveFrom: address("/ui/backups", { cached: true, job: job?.id }),
      actions: (
        <>
          <LinkButton href="/ui/backups/schedule" icon="calendar-clock">
            Edit schedule
          </LinkButton>
          <Form request={request} action="/backups/now" class="bare">
            <Button kind="primary" icon="archive">
              Back up now
            </Button>
          </Form>
        </>
      ),
      body: (
        <>
          <ScheduleFacts of={schedule} recipients={recipients} />
          {job !== undefined && (
            <Section title="Manual backup">
              <Live id="job" as="div">
                <JobFacts job={job} />
              </Live>
            </Section>
          )}
          {destinations.map((status, position) => (
            <Section
              title={status.destination}
              actions={<TestButton request={request} from={status.destination} />}
            >
              <Live id={`destination-${position}`} as="div" class="stack" still>
                <DestinationFacts of={status} isStale={isStale === true} nowMs={nowMs} />
              </Live>
              <RestoreForm request={request} id={`restore-${position}`} from={status.destination} />
              <Live id={`backups-${position}`} as="div" class="stack backup-list" still>
                <Backups of={listings.get(status.destination)} status={status} form={`restore-${position}`} />
              </Live>
            </Section>
          ))}
          <CommandsSection
            of={[
              keelson(request, "backup status"),
              keelson(request, "backup list"),
              keelson(request, "backup now"),
              curl(origin, "/backups/status"),
            ]}
          />
        </>
      ),
    };
  },
};

function Backups({
  of,
  status,
  form,
}: {
  readonly of: RecentListing;
  readonly status: DestinationStatus;
  readonly form: string;
}): Html {
  if (of === undefined) return <p class="muted">Listing the backups…</p>;
  if (!("error" in of))
    return <BackupTable from={status.destination} listing={of} form={form} shownMax={shownBackupsMax} />;
  // The status above already shows this error.
  if (status.problem?.includes(of.error) === true) return <></>;
  return (
    <NoticeBox tone="warn" title="This member cannot list the backups">
      <BackupProblem text={of.error} />
    </NoticeBox>
  );
}

function TestButton({ request, from }: { readonly request: PageRequest; readonly from: string }): Html {
  return (
    <Form request={request} action="/backups/verify" class="bare">
      <input type="hidden" name="from" value={from} />
      <Button icon="shield-check">Test a restore</Button>
    </Form>
  );
}

function NoSchedule({ request }: { readonly request: PageRequest }): Html {
  return (
    <>
      <Empty title="No backups are scheduled">
        <p>
          The leader can write verified backups to a directory or an S3 bucket, and delete old ones
          automatically.
        </p>
        <div class="actions">
          <LinkButton href="/ui/backups/schedule" kind="primary" icon="calendar-clock">
            Schedule backups
          </LinkButton>
          <LinkButton href="/ui/backups/list">Browse existing backups</LinkButton>
        </div>
      </Empty>
      <CommandsSection of={[keelson(request, "backup schedule set --when daily --to s3://bucket/prefix")]} />
    </>
  );
}

export function ScheduleFacts({
  of,
  recipients,
}: {
  readonly of: BackupSchedule;
  readonly recipients: readonly string[];
}): Html {
  const { when, keep, logInterval, maxAge } = scheduleTexts(of);
  return (
    <Facts class="key-facts">
      <Fact label="Schedule">{when === of.when ? <code>{when}</code> : when}</Fact>
      <Fact label="Retention">{keep}</Fact>
      <Fact label="Log archive">{logInterval}</Fact>
      <Fact label="Alarm">{maxAge}</Fact>
      <Fact label="Encryption">
        {recipients.length === 0 ? "Off" : `age, ${plural(recipients.length, "recipient")}`}
      </Fact>
    </Facts>
  );
}

function DestinationFacts({
  of,
  isStale,
  nowMs,
}: {
  readonly of: DestinationStatus;
  readonly isStale: boolean;
  readonly nowMs: number;
}): Html {
  const { newest, problem, archivedUntilMs, overdue, series, notice } = of;
  const { recoveryPointAgeMs: ageMs, recoveryPointAgeMsMax: ageMsMax = 0 } = of;
  const { label, tone } = backupStateOf(of, !isStale);
  return (
    <>
      {of.isArchiveLate && problem === undefined && !isStale && (
        <NoticeBox tone="bad" title="The log archive is behind">
          <p>
            {lossText(ageMs!)} Check the speed of the destination and of the leader's network. On a standby
            cluster, this includes its lag.
          </p>
        </NoticeBox>
      )}
      {problem !== undefined && (
        <NoticeBox tone={overdue ? "bad" : "warn"} title={problemTitleOf(of)}>
          <BackupProblem text={problem} />
          <p>{of.paused ? "" : "The leader will retry. "}Reads and writes are not affected.</p>
        </NoticeBox>
      )}
      {notice !== undefined && (
        <NoticeBox tone="warn" title="A new series has started">
          <BackupProblem text={notice} />
        </NoticeBox>
      )}
      <Facts class="key-facts">
        <Fact label="State" help={isStale ? "The leader is unreachable" : undefined}>
          <State tone={tone}>{label}</State>
        </Fact>
        {ageMs !== undefined && (
          <Fact label="Data at risk" help={`The schedule allows ${written(spanOf(ageMsMax))}`}>
            {`Up to ${written(spanOf(ageMs))}`}
          </Fact>
        )}
        {newest !== undefined && (
          <Fact
            label="Last successful backup"
            help={`Revision ${newest.revision}, ${written(bytesOf(newest.bytes))}, ${newest.recipients === undefined ? "verified" : "encrypted, ciphertext checksum verified"}`}
          >
            <Time atMs={newest.takenAtMs} nowMs={nowMs} />
          </Fact>
        )}
        <Fact label="Next backup">{nextBackupOf(of, nowMs)}</Fact>
        {(of.unencryptedBackups ?? 0) > 0 && (
          <Fact label="Unencrypted backups" help="Deleted as they expire">
            {of.unencryptedBackups}
          </Fact>
        )}
        {notice !== undefined && <Fact label="Series">{series}</Fact>}
        {archivedUntilMs !== undefined && archivedUntilMs > 0 && of.unrestorable !== true && (
          <Fact label="Log archived">
            <Time atMs={archivedUntilMs} nowMs={nowMs} />
          </Fact>
        )}
      </Facts>
    </>
  );
}

function nextBackupOf({ paused, running, dueAtMs }: DestinationStatus, nowMs: number): Html | string {
  if (paused) return "None";
  if (running !== undefined)
    return `In progress, ${Math.floor((100 * running.done) / Math.max(1, running.total))} %`;
  return dueAtMs > nowMs + 1_500 ? <Time atMs={dueAtMs} nowMs={nowMs} /> : "Due now";
}

function problemTitleOf({ paused, unrestorable, failing }: DestinationStatus): string {
  if (paused) return "Backups are paused";
  if (unrestorable === true) return "The newest backup cannot be restored";
  return failing ? "The last attempt failed" : "Old files cannot be removed";
}

export const backUpNow: Action = {
  ...backupsArea,
  path: "/backups/now",
  memory: "small",
  run(request) {
    const { jobs, backups } = request.services;
    const { id } = jobs.start("backup", request.call, (job) => backups.backUp(job));
    return jobStarted(address("/ui/backups", { job: id }), keelson(request, "backup now"));
  },
};
