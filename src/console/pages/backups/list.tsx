/** @jsxImportSource #console */
/** Lists all backups at any destination, also one that is not in the schedule. */
import type { Listing } from "../../../backup/destinations";
import { Section } from "../../components/boxes";
import { Button, LinkButton } from "../../components/button";
import { Form, QueryForm, SelectField } from "../../components/form";
import { Commands, shellQuoted } from "../../components/values";
import type { Html } from "../../html";
import type { Page, PageRequest } from "../../page";
import { address } from "../../query";
import { IdentityField } from "../identity-field";
import { keelson } from "../keys/commands";
import {
  BackupTable,
  DestinationField,
  errorOf,
  isEncrypted,
  listingOf,
  readListing,
  RestoreForm,
  rowsMax,
  seriesOf,
} from "./listing";
import { backupsArea } from "./status";

export const listPage: Page = {
  ...backupsArea,
  path: "/backups/list",
  memory: "large",
  async render(request) {
    const { query, services } = request;
    const from = query.text("from")?.trim() || (await services.backups.status()).schedule?.to[0];
    const read = from === undefined || query.has("edit") ? undefined : await readListing(request, from);
    const listing = listingOf(read);
    return {
      title: "Browse backups",
      status: errorOf(read) === undefined ? 200 : 422,
      body:
        from !== undefined && listing !== undefined ? (
          <Contents request={request} from={from} listing={listing} />
        ) : (
          <QueryForm action="/backups/list">
            <DestinationField value={from} listing={read} />
          </QueryForm>
        ),
    };
  },
};

function Contents({
  request,
  from,
  listing,
}: {
  readonly request: PageRequest;
  readonly from: string;
  readonly listing: Listing;
}): Html {
  const series = seriesOf(listing);
  const offline = `keelson --data-dir restored --restore-from ${shellQuoted(from)}${isEncrypted(listing) ? " --restore-identity-file key.txt" : ""}`;
  return (
    <>
      <Section
        title={`Backups in ${from}`}
        actions={
          <LinkButton href={address("/ui/backups/list", { from, edit: true })}>Change destination</LinkButton>
        }
      >
        <RestoreForm request={request} id="restore-backup" from={from} />
        <BackupTable from={from} listing={listing} form="restore-backup" shownMax={rowsMax} />
      </Section>
      {series.length > 0 && (
        <Section
          title="Test restore"
          lead={`Restores the latest state from ${from} into a temporary directory. The store is not changed.`}
        >
          <Form request={request} action="/backups/verify">
            <input type="hidden" name="from" value={from} />
            {series.length > 1 && (
              <SelectField
                label="Series"
                help="Each cluster writes its own series of backups."
                name="series"
                options={series.map((id) => ({ value: id, text: id }))}
              />
            )}
            {isEncrypted(listing) && (
              <IdentityField purpose="Without a private key, only checksums are verified." />
            )}
            <div class="actions">
              <Button icon="shield-check">Test a restore</Button>
            </div>
          </Form>
        </Section>
      )}
      <div class="section stack">
        <Commands of={[keelson(request, "backup list", from)]} />
        <Commands title="Restore without a running cluster" of={[{ tool: "keelson", text: offline }]} />
      </div>
    </>
  );
}
