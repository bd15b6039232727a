/** @jsxImportSource #console */
/** The pages of one moment (a named revision that survives compaction): its keys, its expiry and its deletion. */
import {
  compareBytes,
  emptyBytes,
  fromBinaryString,
  prefixRangeEnd,
  toBinaryString,
} from "../../../base/bytes";
import { formatTime } from "../../../base/text/time";
import type { KeyValue } from "../../../proto/gen/etcd/kv_pb";
import type { MomentInfo } from "../../../service/safeguards/moments";
import { Problem } from "../../../api/http/problem";
import { Disclosure, NoticeBox, Section } from "../../components/boxes";
import { Button, LinkButton, NextPageButton } from "../../components/button";
import { Confirmed } from "../../components/confirmed";
import { Content } from "../../components/content";
import { Field, Form, QueryForm, TextInput } from "../../components/form";
import { Table } from "../../components/table";
import { Amount, Commands, Fact, Facts, SizeFact, Time } from "../../components/values";
import { download } from "../../headers";
import type { Html } from "../../html";
import { succeeded } from "../../outcome";
import type { Action, Page, PageContent, PageRequest } from "../../page";
import { bytesOf, written } from "../../../base/text/format";
import { plainLine } from "../../../values/visible";
import { plainText } from "../../words";
import { HiddenSecret } from "../keys/banners";
import { keelson, keelsonWith } from "../keys/commands";
import { KeyLink } from "../keys/links";
import { base64Url, keyOf, parameter, queryBytes } from "../keys/list-url";
import { OpeningForm } from "../restore/opening";
import { kubernetesPart } from "../../../bulk/store";
import { momentsPage, nameMoment } from "./moments";
import { compareHref, momentHref, untilHelp, untilOf } from "./urls";

const pageKeys = 50;
const forRoot = { section: "moments", permission: "root" } as const;
const home = { text: "Moments", href: "/ui/moments" };

function momentOf({ services, query, call }: PageRequest): MomentInfo {
  return services.moments.get(query.text("name") ?? "", call);
}

async function content(request: PageRequest, moment: MomentInfo): Promise<PageContent> {
  const { nowMs, may, query } = request;
  const asked = queryBytes(query, "prefix") ?? emptyBytes;
  const prefix = moment.prefix.startsWith(toBinaryString(asked)) ? fromBinaryString(moment.prefix) : asked;
  return {
    title: moment.name,
    trail: [home],
    actions: (
      <>
        <LinkButton href={momentHref(moment, "/delete")} icon="trash-2">
          Delete
        </LinkButton>
        {!moment.lost && (
          <>
            <OpeningForm
              request={request}
              of={{ source: "point", point: moment.name, prefix64: base64Url(prefix) }}
            >
              <Button icon="rotate-ccw">Preview restore</Button>
            </OpeningForm>
            <LinkButton href={compareHref(moment, prefix)} kind="primary" icon="git-compare">
              Compare with current
            </LinkButton>
          </>
        )}
      </>
    ),
    body: (
      <>
        <div class="stack">
          <Facts class="key-facts">
            <Fact label="Revision">{moment.revision}</Fact>
            <Fact label="Created">
              <Time atMs={moment.namedAtMs} nowMs={nowMs} />
              {moment.user !== "" && ` by ${plainText(moment.user)}`}
            </Fact>
            <Fact label="Expires">{formatTime(moment.untilMs)}</Fact>
            <SizeFact label="Retained" bytes={moment.keptBytes} />
          </Facts>
          {moment.lost ? (
            <NoticeBox tone="bad" title="This moment was dropped">
              <p>
                Moments exceeded 10 % of the database quota, and this moment was the largest. Its keys can no
                longer be read on this member. To recover them, use a backup or snapshot from that time.
              </p>
            </NoticeBox>
          ) : (
            may.root && (
              <Disclosure summary="Change expiry">
                <Form request={request} action="/moment/until" inPlace>
                  <input type="hidden" name="name" value={moment.name} />
                  <Field label="Expires" for="until" help={untilHelp(request)}>
                    <div class="row">
                      <TextInput id="until" name="until" value={formatTime(moment.untilMs)} width={26} />
                      <Button>Save</Button>
                    </div>
                  </Field>
                </Form>
                <div class="decide">
                  <Commands of={[untilCommand(request, moment, moment.untilMs)]} />
                </div>
              </Disclosure>
            )
          )}
        </div>
        {!moment.lost && (await keysOf(request, moment, prefix))}
      </>
    ),
  };
}

async function keysOf(request: PageRequest, moment: MomentInfo, prefix: Uint8Array): Promise<Html> {
  const { services, call, query, may } = request;
  const first = prefix.length === 0 ? Uint8Array.of(0) : prefix;
  const rangeEnd = prefixRangeEnd(prefix);
  const problem = !toBinaryString(prefix).startsWith(moment.prefix)
    ? `This moment covers only the keys with the prefix ${plainLine(fromBinaryString(moment.prefix), 80)}`
    : may.read(first, rangeEnd)
      ? undefined
      : "Enter a prefix that you have permission to read.";
  const from = queryBytes(query, "from") ?? first;
  const key = compareBytes(from, first) > 0 ? from : first;
  const found =
    problem === undefined
      ? await services.moments.range(moment.name, { key, rangeEnd, limit: pageKeys }, call)
      : undefined;
  const href = (kv: KeyValue) => momentHref(moment, "/key", parameter("k", kv.key));
  return (
    <Section title="Keys at this moment">
      <div class="stack">
        <QueryForm action="/moment">
          <input type="hidden" name="name" value={moment.name} />
          <Field label="Prefix" for="prefix" problem={problem}>
            <div class="row">
              <TextInput
                id="prefix"
                name="prefix"
                value={Buffer.from(prefix).toString()}
                mono
                width={28}
                invalid={problem !== undefined}
              />
              <Button>Show</Button>
            </div>
          </Field>
        </QueryForm>
        {found !== undefined && (
          <Table
            caption="Keys at this moment"
            class="space-table"
            rows={found.kvs}
            rowHref={href}
            empty="No keys with this prefix."
            columns={[
              { head: "Key", names: true, cell: (kv) => <KeyLink of={kv.key} href={href(kv)} /> },
              { head: "Size", numeric: true, cell: ({ value }) => <Amount of={bytesOf(value.length)} /> },
              { head: "Revision", numeric: true, cell: ({ modRevision }) => String(modRevision) },
            ]}
          />
        )}
        {found?.more === true && (
          <p>
            <NextPageButton
              href={momentHref(moment, "", {
                ...parameter("prefix", prefix),
                ...parameter("from", Buffer.concat([found.kvs.at(-1)!.key, Buffer.of(0)])),
              })}
            />
          </p>
        )}
        <Commands
          of={[
            keelsonWith(request, "moment show", { prefix }, moment.name),
            may.root ? keelsonWith(request, "restore --dry-run", { to: moment.name, prefix }) : undefined,
          ]}
        />
      </div>
    </Section>
  );
}

async function versionOf(request: PageRequest): Promise<KeyValue> {
  const range = { key: keyOf(request.query), rangeEnd: emptyBytes, limit: 1 };
  const [kv] = (await request.services.moments.range(momentOf(request).name, range, request.call)).kvs;
  if (kv === undefined)
    throw new Problem("key-not-found", "The key did not exist at this moment.", {
      fix: "Open the moment to see which keys it contains.",
    });
  return kv;
}

const momentKey: Page = {
  path: "/moment/key",
  memory: "large",
  section: "moments",
  permission: "read",
  async render(request) {
    const moment = momentOf(request);
    const { key, value, modRevision, version } = await versionOf(request);
    return {
      title: plainLine(key, 120),
      trail: [home, { text: moment.name, href: momentHref(moment) }],
      actions: (
        <>
          <LinkButton href={momentHref(moment, "/value", parameter("k", key))} icon="download">
            Download
          </LinkButton>
          <LinkButton href={compareHref(moment, key)} kind="primary" icon="git-compare">
            Compare with current
          </LinkButton>
        </>
      ),
      body: (
        <div class="stack">
          <Facts class="key-facts">
            <Fact label="Changed at revision">{String(modRevision)}</Fact>
            <Fact label="Version">{String(version)}</Fact>
            <SizeFact label="Size" bytes={value.length} />
          </Facts>
          {kubernetesPart(key) === "secret" && !request.query.has("show") ? (
            <HiddenSecret href={`${request.target}&show`} />
          ) : (
            <Content of={value} label="Value at this moment" />
          )}
          <Commands of={[keelsonWith(request, "moment show", {}, moment.name, key)]} />
        </div>
      ),
    };
  },
};

const momentValue: Page = {
  path: "/moment/value",
  memory: "large",
  section: "moments",
  permission: "read",
  render: async (request) => download("value", (await versionOf(request)).value),
};

const deletePreview: Page = {
  ...forRoot,
  path: "/moment/delete",
  memory: "small",
  render(request) {
    const moment = momentOf(request);
    const { name, revision, keptBytes } = moment;
    const effect =
      revision < request.services.store.compactedRevision
        ? `Revision ${revision} has been compacted and will no longer be readable. Deleting the moment frees ${written(bytesOf(keptBytes))}.`
        : `Revision ${revision} remains readable until it is compacted.`;
    return {
      title: `Delete moment “${name}”`,
      trail: [home, { text: name, href: momentHref(moment) }],
      body: (
        <Confirmed
          request={request}
          action="/moment/delete"
          effect={<p>{effect} Current keys are not affected.</p>}
          danger
          verb="Delete moment"
          back={momentHref(moment)}
          commands={[keelson(request, "moment delete --yes", name)]}
        >
          <input type="hidden" name="name" value={name} />
        </Confirmed>
      ),
    };
  },
};

const deleteMoment: Action = {
  ...forRoot,
  path: "/moment/delete",
  memory: "small",
  async run(request) {
    const { form, services, call } = request;
    const name = form.text("name") ?? "";
    await services.moments.delete(name, call);
    return succeeded(home.href, `Moment “${name}” deleted`, keelson(request, "moment delete --yes", name));
  },
};

const keepUntil: Action = {
  ...forRoot,
  path: "/moment/until",
  memory: "small",
  async run(request) {
    const { form, services, call } = request;
    const moment = services.moments.get(form.text("name") ?? "", call);
    const untilMs = untilOf(request, form.text("until") ?? "");
    await services.moments.keepUntil(moment.name, untilMs, call);
    return succeeded(
      momentHref(moment),
      `Moment “${moment.name}” now expires at ${formatTime(untilMs)}`,
      untilCommand(request, moment, untilMs),
    );
  },
};

export const momentPages: readonly Page[] = [
  momentsPage,
  {
    path: "/moment",
    memory: "large",
    section: "moments",
    permission: "user",
    render: (request) => content(request, momentOf(request)),
  },
  momentKey,
  momentValue,
  deletePreview,
];
export const momentActions: readonly Action[] = [nameMoment, deleteMoment, keepUntil];

function untilCommand(request: PageRequest, moment: MomentInfo, untilMs: number) {
  const flags = `--until ${new Date(untilMs).toISOString()}${untilMs < moment.untilMs ? " --yes" : ""}`;
  return keelson(request, `moment extend ${flags}`, moment.name);
}
