/** @jsxImportSource #console */
/** Who wrote which field of a Kubernetes object, and when. */
import { Disclosure, Section } from "../../components/boxes";
import { Table } from "../../components/table";
import { Bytes, ExactTime } from "../../components/values";
import type { Html } from "../../html";
import { plural } from "../../../base/text/format";
import type { Manager } from "../../../values/kubernetes/object";
import { plainText } from "../../words";

const openFieldsMax = 6;
const fieldsMax = 200;

export function Managers({ of, nowMs }: { readonly of: readonly Manager[]; readonly nowMs: number }): Html {
  if (of.length === 0) return <></>;
  const list = (paths: readonly string[]): Html => (
    <ul>
      {paths.map((path) => (
        <li>
          <Bytes of={Buffer.from(path)} />
        </li>
      ))}
    </ul>
  );
  return (
    <Section title="Managed fields" lead="The owner of each field, from metadata.managedFields.">
      <Table
        caption="Field managers"
        class="stacked"
        rows={of}
        columns={[
          { head: "Manager", names: true, cell: ({ name }) => plainText(name) },
          { head: "Operation", bare: true, cell: ({ operation }) => plainText(operation) },
          {
            head: "Last update",
            bare: true,
            cell: ({ timeMs }) => <ExactTime atMs={timeMs} nowMs={nowMs} />,
          },
          {
            head: "Fields",
            bare: true,
            cell: ({ fields, fieldCount }) => (
              <>
                {list(fields.slice(0, openFieldsMax))}
                {fieldCount > openFieldsMax && (
                  <Disclosure summary={plural(fieldCount - openFieldsMax, "more field")}>
                    {list(fields.slice(openFieldsMax, fieldsMax))}
                    {fieldCount > Math.min(fields.length, fieldsMax) && "…"}
                  </Disclosure>
                )}
              </>
            ),
          },
        ]}
      />
    </Section>
  );
}
