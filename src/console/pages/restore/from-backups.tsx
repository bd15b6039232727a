/** @jsxImportSource #console */
/** The forms that ask for a point in time and for a backup. */
import type { Listing } from "../../../backup/destinations";
import { bytesOf, written } from "../../../base/text/format";
import { formatTime } from "../../../base/text/time";
import type { RecentListing } from "../../../service/backups/recent-listings";
import { Disclosure, Empty, NoticeBox } from "../../components/boxes";
import { Form, Hidden, QueryForm, SelectField, TextField } from "../../components/form";
import { Table } from "../../components/table";
import { ExactTime } from "../../components/values";
import type { Html } from "../../html";
import type { PageRequest } from "../../page";
import { zoneHelp } from "../../time-zone";
import {
  DestinationField,
  errorOf,
  isEncrypted,
  listingOf,
  listingWaitMs,
  readListing,
  rowsMax,
  seriesOf,
} from "../backups/listing";
import { IdentityField } from "../identity-field";
import { base64Url, parameter } from "../keys/list-url";
import { flagText } from "./commands";
import { sourceHref } from "./common";
import { type SourceForm, StepButtons } from "./flow";

/** A selected backup or restore point that could not be opened without an identity to decrypt it. */
export interface Rejected {
  readonly value: string;
  readonly series: string | undefined;
  readonly problem: string;
}

interface Sources {
  readonly request: PageRequest;
  readonly prefix: Uint8Array;
  /** The destination that the user has asked for, if any. */
  readonly from: string | undefined;
  readonly scheduled: readonly string[];
  /** The destination that is listed: `from`, or else the first scheduled one. */
  readonly destination: string | undefined;
  readonly listing: RecentListing;
  readonly rejected: Rejected | undefined;
}

/** The value of the backup field that selects the latest state. The name of a backup series may be appended. */
export const latest = "latest ";

const rangeOf = (first: number | string, last: number | string): string =>
  first === last ? String(first) : `${first} to ${last}`;

export async function archiveSource(
  kind: "point" | "backup",
  asked: Pick<Sources, "request" | "prefix" | "from" | "rejected">,
): Promise<SourceForm> {
  const { request, from, rejected } = asked;
  const { backups } = request.services;
  const { destinations } = await backups.status();
  const [first] = destinations;
  const listing = await (from === undefined
    ? first && backups.recentList(first, listingWaitMs)
    : readListing(request, from));
  const scheduled = destinations.map(({ destination }) => destination);
  const sources = { ...asked, scheduled, destination: from ?? first?.destination, listing };
  const isInvalid = rejected !== undefined || (from !== undefined && errorOf(listing) !== undefined);
  const [flags, form] =
    kind === "point"
      ? ['--to-time "5 min ago"', <PointForm {...sources} />]
      : [sources.destination && "--latest", <BackupForm {...sources} />];
  return { form, command: flags && [flags, ...flagText("from", from)].join(" "), isInvalid };
}

function needsIdentity({ rejected, listing }: Sources): boolean {
  const found = listingOf(listing);
  return rejected !== undefined || (found !== undefined && isEncrypted(found));
}

function PointForm(sources: Sources): Html {
  const { request, prefix, from, scheduled, rejected } = sources;
  const listing = listingOf(sources.listing);
  const series = listing === undefined ? [] : seriesOf(listing);
  const destinations = [...new Set([...scheduled, ...(from === undefined ? [] : [from])])];
  const moments = request.services.moments.list(request.call).map(({ name }) => name);
  const isArchived = (listing?.spans.length ?? 0) > 0;
  return (
    <>
      <Form request={request} action="/backups/open" id="point-form">
        <TextField
          label="Restore to"
          name="point"
          value={rejected?.value ?? request.query.text("at")}
          help={`A time such as 5 min ago or 15:40, a revision, or the name of a moment. ${zoneHelp(request)}`}
          list="point-choices"
          mono
          required
        />
        <datalist id="point-choices">
          {[...moments, "5 min ago", "1 h ago", "1 d ago"].map((text) => (
            <option value={text} />
          ))}
        </datalist>
        {needsIdentity(sources) && (
          <IdentityField purpose="Required for an encrypted archive." problem={sources.rejected?.problem} />
        )}
        <Disclosure summary="More options" open={prefix.length > 0 || (from ?? rejected) !== undefined}>
          <div class="form">
            {"prefix64" in parameter("prefix", prefix) ? (
              <input type="hidden" name="prefix64" value={base64Url(prefix)} />
            ) : (
              <TextField
                label="Prefix"
                name="prefix"
                value={Buffer.from(prefix).toString()}
                help="Compare only these keys, which is faster in a large store."
                mono
              />
            )}
            {destinations.length > 0 && (
              <SelectField
                label="Read from"
                problem={from === undefined ? undefined : errorOf(sources.listing)}
                help="Retained history has only keys. A backup can also restore the whole store, including leases."
                id="source"
                name="from"
                value={from}
                options={[
                  { value: "", text: "Retained history if possible" },
                  ...destinations.map((one) => ({ value: one, text: one })),
                ]}
              />
            )}
            {series.length > 1 && (
              <SelectField
                label="Series"
                help="Each cluster writes its own series of backups."
                name="series"
                value={rejected?.series}
                options={[{ value: "", text: "Automatic" }, ...series.map((id) => ({ value: id, text: id }))]}
              />
            )}
          </div>
        </Disclosure>
        <StepButtons back={sourceHref(prefix)} />
      </Form>
      <p class="muted">
        If keys were deleted and you do not know when,{" "}
        <a href={sourceHref(prefix, "deletion")}>find the deletion</a>.
      </p>
      {/* After a rejected submission, the user needs to see which restore points exist. */}
      <Disclosure summary="Restorable time ranges" open={request.query.has("done")} class="section">
        <p class="lead muted">
          {`No backup is required for a point in the retained history, or for a moment. ${isArchived ? "Earlier points are restored from the archived log." : "Earlier points require log archiving."} `}
          To use another destination, <a href={sourceHref(prefix, "backup", from)}>list its backups</a>.
        </p>
        <Coverage request={request} listing={listing} />
      </Disclosure>
    </>
  );
}

function Coverage({
  request: { services, nowMs },
  listing,
}: {
  readonly request: PageRequest;
  readonly listing: Listing | undefined;
}): Html {
  const { store, history } = services;
  const oldest = Math.max(1, store.compactedRevision);
  // Revision 1 is the empty store, which was never written.
  const oldestMs =
    history.timeOf(BigInt(oldest)) ??
    (oldest < store.revision ? history.timeOf(BigInt(oldest + 1)) : undefined);
  // Rounded up, so that the time that is shown can be restored.
  const start = (atMs: number | undefined) => (
    <ExactTime atMs={atMs && Math.ceil(atMs / 1_000) * 1_000} nowMs={nowMs} />
  );
  const rows = [
    {
      source: "Retained history",
      from: start(oldestMs),
      until: "Now",
      revisions: rangeOf(oldest, store.revision),
    },
    ...(listing?.spans ?? []).map((span) => ({
      source: `Archived log, series ${span.series}`,
      from: start(span.fromMs),
      until: <ExactTime atMs={span.untilMs} nowMs={nowMs} />,
      revisions: rangeOf(span.fromRevision, span.untilRevision),
    })),
  ];
  return (
    <Table
      caption="Restorable time ranges"
      rows={rows}
      columns={[
        { head: "Available in", names: true, cell: ({ source }) => source },
        { head: "From", cell: ({ from }) => from },
        { head: "Until", cell: ({ until }) => until },
        { head: "Revisions", numeric: true, cell: ({ revisions }) => revisions },
      ]}
    />
  );
}

function BackupForm(sources: Sources): Html {
  const { request, prefix, destination, listing } = sources;
  const found = listingOf(listing);
  const hasChoice = found?.backups[0] !== undefined || sources.rejected !== undefined;
  const destinationForm = (
    <QueryForm action="/restore">
      <input type="hidden" name="source" value="backup" />
      {prefix.length > 0 && <input type="hidden" name="prefix64" value={base64Url(prefix)} />}
      <DestinationField value={destination} listing={listing} />
    </QueryForm>
  );
  return (
    <>
      {!hasChoice && destinationForm}
      {destination !== undefined && listing === undefined && (
        <NoticeBox tone="warn" title="The destination is slow to respond">
          <p>Select List to try again.</p>
        </NoticeBox>
      )}
      {found?.backups.length === 0 && <Empty title="No backups found" />}
      {hasChoice && (
        <Form request={request} action="/backups/open">
          <Hidden fields={{ from: destination, prefix64: base64Url(prefix) }} />
          <BackupFields {...sources} />
          <StepButtons back={sourceHref(prefix)} />
        </Form>
      )}
      {hasChoice && (
        <Disclosure summary="Use another destination" class="section">
          {destinationForm}
        </Disclosure>
      )}
    </>
  );
}

function BackupFields(sources: Sources): Html {
  const value = sources.rejected?.value;
  const { backups = [], spans = [] } = listingOf(sources.listing) ?? {};
  const isMixed = backups.some(({ series }) => series !== backups[0]!.series);
  const ofSeries = (series: string) => (isMixed ? `, series ${series}` : "");
  const options = [
    ...[...new Set(spans.map(({ series }) => series))].map((series) => ({
      value: latest + series,
      text: `Latest archived state${ofSeries(series)}`,
    })),
    ...backups
      .filter(({ name }, at) => at < rowsMax || name === value)
      .map(({ name, takenAtMs, revision, bytes, series }) => ({
        value: name,
        text: `${formatTime(takenAtMs)}, revision ${revision}, ${written(bytesOf(bytes))}${ofSeries(series)}`,
      })),
  ];
  return (
    <>
      <SelectField
        label="Backup"
        help={
          <>
            In <code>{sources.destination}</code>.{" "}
            <a href={sourceHref(sources.prefix, "point", sources.destination)}>
              Choose a point in time instead
            </a>
          </>
        }
        id="backup"
        name="name"
        value={value}
        options={options}
      />
      {needsIdentity(sources) && (
        <IdentityField purpose="Required for an encrypted backup." problem={sources.rejected?.problem} />
      )}
    </>
  );
}
