/** @jsxImportSource #console */
/** The newest entries of the audit logs of all members. */
import { type AuditEntry, auditKinds } from "../../../service/audit/entry";
import { NoticeBox } from "../../components/boxes";
import { Button, LinkButton } from "../../components/button";
import { QueryForm, SelectField, TextField } from "../../components/form";
import { State, Tag } from "../../components/state";
import { type Column, Table } from "../../components/table";
import { Commands, ExactTime } from "../../components/values";
import type { Page } from "../../page";
import { address } from "../../query";
import { plural, withSubject } from "../../../base/text/format";
import { plainText } from "../../words";
import { argumentOf, keelson } from "../keys/commands";

const kindLabels = { change: "Changes", login: "Logins", refusal: "Denied requests" };
const kinds = [
  { value: "", text: "All entries" },
  ...auditKinds.map((value) => ({ value, text: kindLabels[value] })),
];
const results: Readonly<Record<AuditEntry["result"], Parameters<typeof State>[0]>> = {
  ok: { tone: "ok", children: "OK" },
  refused: { tone: "bad", children: "Rejected" },
  unknown: { tone: "warn", children: "Unknown" },
  started: { tone: "muted", icon: "arrow-right", children: "Started" },
  failed: { tone: "bad", children: "Failed" },
  canceled: { tone: "warn", children: "Canceled" },
};

const columnsAt = (nowMs: number): readonly Column<AuditEntry>[] => [
  {
    head: "Time",
    names: true,
    cell: ({ time }) => <ExactTime atMs={Date.parse(time) || undefined} nowMs={nowMs} />,
  },
  {
    head: "Result",
    priority: 1,
    cell: ({ result }) => <State {...results[result]} />,
  },
  {
    head: "User",
    cell: ({ as, user, subject }) =>
      as === "admin token" || (user === "" && subject === undefined) ? (
        <Tag>{as}</Tag>
      ) : (
        plainText(withSubject(user, subject))
      ),
  },
  {
    head: "Action",
    bare: true,
    cell: ({ action, title, detail, error, count }) => (
      <div class="audit-what">
        <strong title={title && plainText(action)}>{plainText(title ?? action)}</strong>{" "}
        <span class="muted">{plainText(detail)}</span>{" "}
        {count !== undefined && <Tag>{`repeated ${plural(count, "time")}`}</Tag>}
        {error !== undefined && <div class="muted">{plainText(error)}</div>}
      </div>
    ),
  },
  { head: "Client", cell: ({ remote }) => <code>{remote}</code> },
  { head: "Member", cell: ({ member }) => plainText(member) },
];

export const audit: Page = {
  path: "/audit",
  memory: "large",
  section: "audit",
  permission: "root",
  async render(request) {
    const {
      query,
      services: { auditReader },
      call,
      nowMs,
    } = request;
    const [kind = "", text = "", before = ""] = ["kind", "find", "before"].map((name) => query.text(name));
    const { entries, silent, before: next } = await auditReader.entries({ kind, text, before }, call);
    const flags = Object.entries({ kind, find: text, before }).flatMap(([name, value]) =>
      value === "" ? [] : [`--${name}=${argumentOf(Buffer.from(value)) ?? "''"}`],
    );
    return {
      title: "Audit log",
      body: (
        <div class="stack">
          {silent.length > 0 && (
            <NoticeBox
              tone="warn"
              title={`Entries from ${plainText(silent.join(", "))} are missing: no response`}
            />
          )}
          <QueryForm action="/audit" class="inline fields" role="search">
            <SelectField label="Show" name="kind" value={kind} options={kinds} />
            <TextField
              label="Search"
              name="find"
              type="search"
              value={text}
              placeholder="User, address, action or key"
            />
            <Button>Filter</Button>
          </QueryForm>
          <Table
            caption="Audit log"
            class="access-table audit"
            columns={columnsAt(nowMs)}
            rows={entries}
            empty="No entries."
          />
          {next !== undefined && (
            <p>
              <LinkButton href={address("/ui/audit", { kind, find: text, before: next })}>
                Older entries
              </LinkButton>
            </p>
          )}
          <p class="muted">
            Each member retains up to 1,000 recent entries of each type.{" "}
            {auditReader.file === undefined
              ? "This member has no audit log file, so entries from before its last restart are not available."
              : [
                  "This member writes the full log to ",
                  <code class="audit-what">{auditReader.file}</code>,
                  ".",
                ]}
          </p>
          <Commands of={[keelson(request, ["audit", ...flags].join(" "))]} />
        </div>
      ),
    };
  },
};
