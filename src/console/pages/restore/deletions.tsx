/** @jsxImportSource #console */
/** The largest recent deletions, for a user who knows that keys are missing, but not since when. */
import { fromBinaryString, toBinaryString } from "../../../base/bytes";
import { countOf } from "../../../base/text/format";
import { type Deletion, prefixBounds } from "../../../service/browse/key-scanner";
import { Section } from "../../components/boxes";
import { Button } from "../../components/button";
import { Form, Hidden } from "../../components/form";
import { actionsColumn, Table } from "../../components/table";
import { Bytes, ExactTime } from "../../components/values";
import type { Html } from "../../html";
import type { PageRequest } from "../../page";
import { base64Url } from "../keys/list-url";

const rowsMax = 5;

/** The key itself if there is only one. Otherwise the longest prefix that ends with "/" and covers all keys. */
function prefixOf({ keys, firstKey, lastKey }: Deletion): Uint8Array {
  if (keys === 1) return fromBinaryString(firstKey);
  let sharedLength = 0;
  while (sharedLength < firstKey.length && firstKey[sharedLength] === lastKey[sharedLength]) sharedLength++;
  const shared = firstKey.slice(0, sharedLength);
  return fromBinaryString(shared.includes("/") ? shared.slice(0, shared.lastIndexOf("/") + 1) : shared);
}

export async function recentDeletions(request: PageRequest, prefix: Uint8Array): Promise<Html> {
  const { services, call, nowMs } = request;
  const rows = await services.browser.scans.largestDeletions(
    prefixBounds(toBinaryString(prefix)),
    rowsMax,
    call,
  );
  if (rows.length === 0) return <></>;
  return (
    <Section
      title="Largest recent deletions"
      id="deletions"
      lead="If one of these was the mistake, select it. This compares only its prefix, as it was just before the deletion."
    >
      <Table
        caption="Largest recent deletions"
        rows={rows}
        columns={[
          {
            head: "Prefix or key",
            names: true,
            cell: (one) => (prefixOf(one).length === 0 ? "All keys" : <Bytes of={prefixOf(one)} />),
          },
          { head: "Missing keys", numeric: true, cell: ({ keys }) => countOf(keys) },
          {
            head: "Deleted at",
            cell: ({ revision }) => (
              <ExactTime atMs={services.history.timeOf(BigInt(revision))} nowMs={nowMs} />
            ),
          },
          { head: "Revision", numeric: true, priority: 3, cell: ({ revision }) => revision },
          actionsColumn((one: Deletion) => (
            <Form request={request} action="/backups/open" class="bare">
              <Hidden fields={{ point: one.revision - 1, prefix64: base64Url(prefixOf(one)) }} />
              <Button>Select</Button>
            </Form>
          )),
        ]}
      />
    </Section>
  );
}
