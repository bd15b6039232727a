/** @jsxImportSource #console */
/** The table of the backups at a destination, and the field that selects a destination. */
import type { Listing } from "../../../backup/destinations";
import { StoreError } from "../../../base/errors";
import { bytesOf, countOf } from "../../../base/text/format";
import type { RecentListing } from "../../../service/backups/recent-listings";
import { Empty, NoticeBox } from "../../components/boxes";
import { Button } from "../../components/button";
import { Field, Form, TextInput } from "../../components/form";
import { actionsColumn, Table } from "../../components/table";
import { Amount, Mono } from "../../components/values";
import type { Html } from "../../html";
import type { PageRequest } from "../../page";
import { address } from "../../query";
import { FullTime } from "../snapshots";
import { BackupProblem } from "./problem";

export const rowsMax = 500;
/** How long a page waits for the listing of a scheduled destination. */
export const listingWaitMs = 3_000;

/** Lists a destination that the user has asked for, however long that takes. */
export async function readListing({ services }: PageRequest, destination: string): Promise<RecentListing> {
  try {
    return await services.backups.list(destination);
  } catch (error) {
    if (!(error instanceof StoreError)) throw error;
    return { error: error.message };
  }
}

export function listingOf(recent: RecentListing): Listing | undefined {
  return recent === undefined || "error" in recent ? undefined : recent;
}

export function errorOf(recent: RecentListing): string | undefined {
  return recent !== undefined && "error" in recent ? recent.error : undefined;
}

export function isEncrypted({ backups, hasEncryptedLog }: Listing): boolean {
  return hasEncryptedLog || backups.some(({ encryption }) => encryption !== undefined);
}

export function seriesOf({ backups }: Listing): string[] {
  return [...new Set(backups.map(({ series }) => series))];
}

export function DestinationField({
  value,
  listing,
}: {
  readonly value: string | undefined;
  readonly listing: RecentListing;
}): Html {
  const problem = errorOf(listing);
  return (
    <Field
      label="Destination"
      for="from"
      problem={problem}
      help="A directory on this member, or s3://bucket/prefix. The backups can be from another cluster."
    >
      <div class="actions">
        <TextInput
          id="from"
          name="from"
          value={value}
          width={40}
          invalid={problem !== undefined}
          mono
          required
        />
        <Button>List</Button>
      </div>
    </Field>
  );
}

/** The form that the buttons of a {@link BackupTable} submit. It is separate, because live content has no forms. */
export function RestoreForm(props: {
  readonly request: PageRequest;
  readonly id: string;
  readonly from: string;
}): Html {
  return (
    <Form request={props.request} action="/backups/open" id={props.id} class="bare">
      <input type="hidden" name="from" value={props.from} />
    </Form>
  );
}

export function BackupTable({
  from,
  listing: { backups, problems },
  form,
  shownMax,
}: {
  readonly from: string;
  readonly listing: Listing;
  /** The id of a {@link RestoreForm}. */
  readonly form: string;
  readonly shownMax: number;
}): Html {
  return (
    <>
      {problems.map((problem) => (
        <NoticeBox tone="warn" title="A backup cannot be listed">
          <BackupProblem text={problem} />
        </NoticeBox>
      ))}
      <Table
        caption={`Backups in ${from}, newest first`}
        class="backup-table"
        columns={[
          { head: "Taken", names: true, cell: (one) => <FullTime atMs={one.takenAtMs} /> },
          { head: "Revision", numeric: true, cell: (one) => String(one.revision) },
          { head: "Size", numeric: true, cell: (one) => <Amount of={bytesOf(one.bytes)} /> },
          { head: "Series", cell: (one) => <code>{one.series}</code> },
          {
            head: "Encryption",
            cell: ({ encryption }) =>
              encryption === undefined ? (
                "None"
              ) : (
                <Mono text={encryption.recipients.join(", ")} charactersMax={16} />
              ),
          },
          {
            ...actionsColumn(({ name }: { readonly name: string }) => (
              <span class="row-actions">
                <Button name="name" value={name} form={form}>
                  Preview restore
                </Button>
              </span>
            )),
            priority: 1,
          },
        ]}
        rows={backups.slice(0, shownMax)}
        empty={<Empty title="No backups found" />}
      />
      {backups.length > shownMax && (
        <p class="muted note">
          {`Showing the newest ${shownMax} of ${countOf(backups.length)} backups. `}
          {shownMax < rowsMax && <a href={address("/ui/backups/list", { from })}>Show more</a>}
        </p>
      )}
    </>
  );
}
