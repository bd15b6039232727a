/** @jsxImportSource #console */
/** The newest entries of the audit logs of all members. */
import { type AuditEntry, auditKinds } from "../../../service/audit/entry";
import { NoticeBox } from "../../components/boxes";
import { Button, LinkButton } from "../../components/button";
import { Field, QueryForm, Select } from "../../components/form";
import { State, Tag } from "../../components/state";
import { type Column, Table } from "../../components/table";
import { TextField } from "../../components/text-field";
import type { Page } from "../../page";
import { address } from "../../query";
import { plural } from "../../../base/format";
import { plainText } from "../../words";

const kinds = [
  { value: "", text: "everything" },
  ...auditKinds.map((value) => ({ value, text: `${value}s` })),
];
const tones = { ok: "ok", refused: "bad", unknown: "warn" } as const;

const columns: readonly Column<AuditEntry>[] = [
  {
    head: "Time (UTC)",
    names: true,
    cell: ({ time }) => <time datetime={time}>{time.slice(0, 19).replace("T", " ")}</time>,
  },
  { head: "Result", priority: 1, cell: ({ result }) => <State tone={tones[result]}>{result}</State> },
  {
    head: "Who",
    cell: ({ as, user }) => (as === "admin token" || user === "" ? <Tag>{as}</Tag> : plainText(user)),
  },
  {
    head: "What",
    bare: true,
    cell: ({ action, detail, error, count }) => (
      <div class="audit-what">
        <code>{plainText(action)}</code> {plainText(detail)}{" "}
        {count !== undefined && <Tag>{plural(count, "more time")}</Tag>}
        {error !== undefined && <div class="muted">{plainText(error)}</div>}
      </div>
    ),
  },
  { head: "From", cell: ({ remote }) => <code>{remote}</code> },
  { head: "Member", cell: ({ member }) => plainText(member) },
];

export const audit: Page = {
  path: "/audit",
  section: "audit",
  permission: "root",
  async render({ query, services: { auditReader }, call }) {
    const [kind = "", text = "", before = ""] = ["kind", "find", "before"].map((name) => query.text(name));
    const { entries, silent, mayHaveMore } = await auditReader.entries({ kind, text, before }, call);
    return {
      title: "Audit log",
      body: (
        <div class="stack">
          {silent.length > 0 && (
            <NoticeBox
              tone="warn"
              title={`The entries of ${plainText(silent.join(", "))} are missing: no answer`}
            />
          )}
          <QueryForm action="/audit" class="inline fields" role="search">
            <Field label="Show" for="kind">
              <Select id="kind" name="kind" value={kind} options={kinds} />
            </Field>
            <TextField
              label="Containing"
              name="find"
              type="search"
              value={text}
              placeholder="user, address, action or key"
            />
            <Button>Filter</Button>
          </QueryForm>
          <Table
            caption="Audit log"
            class="access-table audit"
            columns={columns}
            rows={entries}
            empty="No entries."
          />
          {mayHaveMore && (
            <p>
              <LinkButton href={address("/ui/audit", { kind, find: text, before: entries.at(-1)!.time })}>
                Older entries
              </LinkButton>
            </p>
          )}
          <p class="muted">
            Each member shows up to 1,000 recent entries of each kind.{" "}
            {auditReader.file === undefined
              ? "This one writes no file, so they begin at its last start."
              : ["This one writes all of them to ", <code class="audit-what">{auditReader.file}</code>, "."]}
          </p>
        </div>
      ),
    };
  },
};
