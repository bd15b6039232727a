/** @jsxImportSource #console */
/** Lists the moments (named revisions that survive compaction), with a form to create one. */
import { fromBinaryString } from "../../../base/bytes";
import { isRefusal } from "../../../base/errors";
import { faultOfName } from "../../../base/domain/history-point";
import { wildcardWarning } from "../../../base/text/wildcard";
import { Problem } from "../../../api/http/problem";
import { Empty, Section } from "../../components/boxes";
import { Button } from "../../components/button";
import { Field, Form, TextInput } from "../../components/form";
import { Live } from "../../components/live";
import { State } from "../../components/state";
import { Table } from "../../components/table";
import { Amount, Bytes, CommandsSection, Time } from "../../components/values";
import type { Html } from "../../html";
import type { Action, Page, PageContent, PageRequest } from "../../page";
import { bytesOf, written } from "../../../base/text/format";
import { joinSentences } from "../../../base/text/sentences";
import { fieldProblem } from "../../refusal";
import { zoneHelp } from "../../time-zone";
import { keelson, keelsonWith } from "../keys/commands";
import { revisionOfText } from "../keys/when";
import { compareHref, momentHref, untilHelp, untilOf } from "./urls";

type Fields = Record<"name" | "at" | "prefix" | "until", string>;

function fieldsOf(source: { text(name: string): string | undefined }): Fields {
  return {
    name: source.text("name")?.trim() ?? "",
    at: source.text("at") ?? "now",
    prefix: source.text("prefix") ?? "",
    until: source.text("until") ?? "7d",
  };
}

function List({ request: { services, call, nowMs, may } }: { readonly request: PageRequest }): Html {
  const moments = services.moments.list(call);
  if (moments.length === 0)
    return (
      <Empty title="No moments">
        <p>
          {may.root
            ? "Create one before a deployment or an upgrade. Creating a moment does not copy any data."
            : "Only users with the root role can create moments."}
        </p>
      </Empty>
    );
  const keptBytes = moments.reduce((sum, moment) => sum + moment.keptBytes, 0);
  return (
    <div class="stack-tight">
      <Table
        caption="Moments"
        rows={moments}
        rowHref={(moment) => momentHref(moment)}
        columns={[
          {
            head: "Name",
            names: true,
            cell: (moment) => (
              <a href={momentHref(moment)}>
                <bdi>{moment.name}</bdi>
              </a>
            ),
          },
          {
            head: "Keys",
            cell: ({ prefix }) =>
              prefix === "" ? "All" : <Bytes of={fromBinaryString(prefix)} bytesMax={40} />,
          },
          {
            head: "Created",
            priority: 3,
            cell: ({ namedAtMs }) => <Time atMs={namedAtMs} nowMs={nowMs} coarse />,
          },
          { head: "Expires", cell: ({ untilMs }) => <Time atMs={untilMs} nowMs={nowMs} /> },
          { head: "Revision", numeric: true, cell: ({ revision }) => revision },
          { head: "Retained", numeric: true, cell: (moment) => <Amount of={bytesOf(moment.keptBytes)} /> },
          {
            head: "Changes",
            bare: true,
            numeric: true,
            cell: (moment) =>
              moment.lost ? (
                <State tone="bad">Dropped</State>
              ) : (
                <a href={compareHref(moment)}>Compare with current</a>
              ),
          },
        ]}
      />
      <p class="muted note">{`Moments use ${written(bytesOf(keptBytes))} of their ${written(bytesOf(services.moments.bytesMax))} limit. If the limit is exceeded, the largest moment is dropped.`}</p>
    </div>
  );
}

function content(request: PageRequest): PageContent {
  const typed = fieldsOf(request.query);
  const field = (name: keyof Fields, label: string, help: string) => (
    <Field label={label} for={name} help={help}>
      <TextInput
        id={name}
        name={name}
        value={typed[name]}
        mono={name === "prefix"}
        required={name === "name"}
      />
    </Field>
  );
  return {
    title: "Moments",
    body: (
      <>
        <div class="stack">
          <p class="narrow-page">
            A moment is a named revision. You can read its keys, compare them with the current ones and
            restore them, even after compaction. Moments are stored in the cluster, so they do not replace
            backups.
          </p>
          <Live id="moments" as="div" still>
            <List request={request} />
          </Live>
        </div>
        {request.may.root && (
          <Section title="Create a moment">
            <Form request={request} action="/moments/name" inPlace>
              <div class="moment-fields">
                {field("name", "Name", "For example, before-deploy.")}
                {field(
                  "at",
                  "Point in time",
                  `A revision, or a time such as 5 min ago or 15:40. ${zoneHelp(request)}`,
                )}
                {field("prefix", "Key prefix", "Leave empty for all keys.")}
                {field("until", "Expires", untilHelp(request))}
              </div>
              <Button kind="primary" icon="bookmark">
                Create moment
              </Button>
            </Form>
          </Section>
        )}
        <CommandsSection
          of={[
            keelson(request, "moment list"),
            ...(request.may.root ? [keelson(request, "moment create", "before-deploy")] : []),
          ]}
        />
      </>
    ),
  };
}

export const momentsPage: Page = {
  path: "/moments",
  memory: "small",
  section: "moments",
  permission: "user",
  live: true,
  render: content,
};

export const nameMoment: Action = {
  path: "/moments/name",
  memory: "small",
  section: "moments",
  permission: "root",
  async run(request) {
    const { services, call } = request;
    const typed = fieldsOf(request.form);
    const { name, prefix } = typed;
    const fault = faultOfName(name);
    if (fault !== undefined) throw fieldProblem("name", fault);
    const at = await revisionOfText(request, typed.at);
    if (at instanceof Problem) throw fieldProblem("at", joinSentences(at.message, at.details.fix));
    const untilMs = untilOf(request, typed.until);
    try {
      const { revision } = await services.moments.name(
        { name, untilMs, revision: BigInt(at ?? 0), prefix: Buffer.from(prefix) },
        call,
      );
      const flags = { at: at?.toString(), prefix, until: new Date(untilMs).toISOString() };
      const command = keelsonWith(request, "moment create", flags, name);
      const text = `Moment “${name}” created at revision ${revision}`;
      const warning = wildcardWarning(prefix);
      return {
        kind: "done",
        to: "/ui/moments",
        notice: warning === undefined ? { tone: "ok", text } : { tone: "warn", text: `${text}. ${warning}` },
        ...(command && { command: command.text }),
      };
    } catch (error) {
      if (isRefusal(error, "momentExists"))
        throw fieldProblem("name", "A moment with this name already exists.");
      if (isRefusal(error, "tooManyRecords"))
        throw fieldProblem("name", "The maximum number of moments has been reached. Delete one first.");
      if (isRefusal(error, "recordTooLarge")) throw fieldProblem("prefix", "The prefix is too long.");
      throw error;
    }
  },
};
