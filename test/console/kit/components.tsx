/** @jsxImportSource #console */
/** The component gallery. It shows every component in each of its states, for checking the design in both themes. */
import { Disclosure, Empty, NoticeBox, Panel, Section } from "../../../src/console/components/boxes";
import { Button, type ButtonKind, LinkButton } from "../../../src/console/components/button";
import {
  Checkbox,
  Field,
  Form,
  QueryForm,
  Select,
  TextArea,
  TextInput,
} from "../../../src/console/components/form";
import { State, Tag, type Tone } from "../../../src/console/components/state";
import { type Column, Table } from "../../../src/console/components/table";
import {
  Amount,
  Bytes,
  Commands,
  Fact,
  Facts,
  Meter,
  Mono,
  Time,
} from "../../../src/console/components/values";
import type { Html } from "../../../src/console/html";
import type { PageRequest } from "../../../src/console/page";
import { address } from "../../../src/console/query";
import { KeySamples } from "./key-samples";
import { bytesOf, countOf, millisecondsOf, spanOf } from "../../../src/base/text/format";

const kinds: readonly ButtonKind[] = ["primary", "secondary", "quiet", "danger"];
const tones: readonly Tone[] = ["ok", "warn", "bad", "muted"];
const words = { ok: "Healthy", warn: "At risk", bad: "No quorum", muted: "Checking" } as const;

/** A key with markup, control characters and direction marks. None of them may have an effect on the page. */
const hostile = Buffer.from(
  "<script>alert(1)</script>\u{202e}evil\u{0}\u{1b}[31m\u{200d}\u{feff}&\"'\xff/caf\u{e9}",
);

interface Row {
  readonly name: string;
  readonly role: string;
  readonly lag: number;
  readonly size: number;
}

const rows: readonly Row[] = [
  { name: "n1", role: "Leader", lag: 0, size: 52_428_800 },
  { name: "n2", role: "Follower", lag: 3, size: 52_420_608 },
  { name: "a-member-with-a-name-that-is-rather-long", role: "Learner", lag: 1_204_113, size: 1_310_720 },
];

const columns: readonly Column<Row>[] = [
  { head: "Member", names: true, cell: ({ name }) => name, sort: "name" },
  { head: "Role", priority: 1, cell: ({ role }) => <Tag>{role}</Tag> },
  { head: "Lag", numeric: true, cell: ({ lag }) => countOf(lag), sort: "lag" },
  { head: "Database", numeric: true, cell: ({ size }) => <Amount of={bytesOf(size)} />, sort: "size" },
];

export function Kit({ request }: { readonly request: PageRequest }): Html {
  return (
    <>
      <header class="page-head">
        <h1>Kit</h1>
        <div class="actions">
          <LinkButton href="/ui/" kind="primary" icon="plus">
            Add member
          </LinkButton>
        </div>
      </header>
      <Buttons />
      <States />
      <Values request={request} />
      <Forms request={request} />
      <Tables request={request} />
      <Boxes />
      <KeySamples request={request} />
      <Type />
    </>
  );
}

function Buttons(): Html {
  return (
    <Section title="Buttons">
      <div class="stack">
        <div class="row">
          {kinds.map((kind) => (
            <Button kind={kind} type="button">
              {kind === "danger" ? "Remove n2" : "Take snapshot"}
            </Button>
          ))}
          <Button kind="secondary" icon="download" type="button">
            Download
          </Button>
          <Button kind="quiet" icon="pencil" label="Edit the key" type="button" />
        </div>
        <div class="row">
          {kinds.map((kind) => (
            <Button kind={kind} type="button" reason="Requires a quorum">
              Promote n3
            </Button>
          ))}
          <LinkButton href="/ui/kit" reason="The cluster has only one member">
            Move leader
          </LinkButton>
        </div>
      </div>
    </Section>
  );
}

function States(): Html {
  return (
    <Section title="States">
      <div class="row">
        {tones.map((tone) => (
          <State tone={tone}>{words[tone]}</State>
        ))}
        <Tag>Learner</Tag>
        <Tag>leased</Tag>
      </div>
    </Section>
  );
}

function Values({ request }: { readonly request: PageRequest }): Html {
  const { nowMs } = request;
  return (
    <Section title="Figures and values">
      <Facts>
        <Fact label="Keys">{countOf(1_204_113)}</Fact>
        <Fact label="Database" help="12 % of 2 GiB">
          <Amount of={bytesOf(257_698_037)} />
        </Fact>
        <Fact label="fsync p99">
          <Amount of={millisecondsOf(3.42)} />
        </Fact>
        <Fact label="Leader since">
          <Time atMs={nowMs - 8_040_000} nowMs={nowMs} />
        </Fact>
        <Fact label="Uptime">
          <Amount of={spanOf(367_200_000)} />
        </Fact>
        <Fact label="No response">
          <Amount of={undefined} />
        </Fact>
        <Fact label="Cluster">
          <Mono text="cdf818194e3a8c32" copy />
        </Fact>
        <Fact label="A long key">
          <Mono
            text="/registry/deployments.apps/production/a-very-long-name-of-a-deployment-that-goes-on"
            charactersMax={28}
            copy
          />
        </Fact>
        <Fact label="A hostile key">
          <Bytes of={hostile} />
        </Fact>
        <Fact label="An empty value">
          <Bytes of={new Uint8Array(0)} />
        </Fact>
      </Facts>
      <div class="columns">
        <Meter share={0.12} label="12 % of the quota used" />
        <Meter share={0.83} label="83 % of the quota used" tone="warn" />
        <Meter share={1} label="The quota is exhausted" tone="bad" />
      </div>
      <Commands
        of={[
          { tool: "keelson", text: "keelson ctl member remove 8211f1d0f64f3269" },
          { tool: "curl", text: `curl -X DELETE ${request.origin}/api/v1/members/8211f1d0f64f3269` },
        ]}
      />
    </Section>
  );
}

function Forms({ request }: { readonly request: PageRequest }): Html {
  return (
    <Section title="Forms">
      <div class="columns">
        <Form request={request} action="/theme">
          <Field label="Peer URL" for="kit-url" help="The URL that other members connect to.">
            <TextInput id="kit-url" name="url" placeholder="http://10.0.0.4:2380" mono width={28} />
          </Field>
          <Field
            label="Peer URL"
            for="kit-bad"
            problem="This URL is already used by n2."
            help="One URL per line."
          >
            <TextInput id="kit-bad" name="bad" value="http://10.0.0.2:2380" mono width={28} invalid />
          </Field>
          <Button kind="primary" type="button">
            Preview
          </Button>
        </Form>
        <Form request={request} action="/theme">
          <Field label="Decoder" for="kit-select">
            <Select
              id="kit-select"
              name="decoder"
              value="json"
              options={[
                { value: "text", text: "Text" },
                { value: "json", text: "JSON" },
              ]}
            />
          </Field>
          <Checkbox name="learner" checked>
            Add as a learner
          </Checkbox>
          <Field label="Value" for="kit-area" help="An unchanged value is not written.">
            <TextArea id="kit-area" name="area" value={'{\n  "replicas": 3\n}'} rows={4} />
          </Field>
        </Form>
        <QueryForm action="/kit" role="search">
          <Field label="Search" for="kit-search" help="Press / to search.">
            <TextInput id="kit-search" name="q" type="search" value={request.query.text("q")} />
          </Field>
          <Button icon="search">Search</Button>
        </QueryForm>
      </div>
    </Section>
  );
}

function Tables({ request }: { readonly request: PageRequest }): Html {
  const by = request.query.text("sort") ?? "name";
  const descending = request.query.has("descending");
  const sorted = [...rows].sort((one, other) => {
    const order =
      by === "lag"
        ? one.lag - other.lag
        : by === "size"
          ? one.size - other.size
          : one.name < other.name
            ? -1
            : 1;
    return descending ? -order : order;
  });
  return (
    <Section title="Tables">
      <Table
        caption="Members"
        columns={columns}
        rows={sorted}
        rowHref={() => "/ui/members"}
        sorting={{
          by,
          descending,
          href: (column, down) => address("/ui/kit", { sort: column, descending: down }),
        }}
      />
      <Table
        caption="Snapshots"
        columns={columns}
        rows={[]}
        empty={
          <Empty title="No snapshots yet">
            <p>Take a snapshot before a risky change, such as an upgrade.</p>
            <Button icon="archive" type="button">
              Take snapshot
            </Button>
          </Empty>
        }
      />
    </Section>
  );
}

function Boxes(): Html {
  return (
    <Section title="Notices and boxes">
      <div>
        <NoticeBox tone="ok" title="3 keys deleted at revision 1204113">
          <p>Their last values remain readable until compaction.</p>
        </NoticeBox>
        <NoticeBox tone="warn" title="Viewing revision 900 (read-only)">
          <p>
            <a href="/ui/kit">Return to the current revision</a>
          </p>
        </NoticeBox>
        <NoticeBox tone="bad" title="No leader for 21 s">
          <p>Data may be stale. Writes fail until a leader is elected; no acknowledged write is lost.</p>
        </NoticeBox>
        <NoticeBox tone="muted" title="This page is available only from localhost." />
      </div>
      <div class="columns">
        <Panel>
          <h3>A panel</h3>
          <p class="muted">Panels are never nested.</p>
        </Panel>
        <Disclosure summary="Effective settings" open>
          <p>Shown when expanded.</p>
        </Disclosure>
      </div>
    </Section>
  );
}

function Type(): Html {
  return (
    <Section title="Type">
      <div class="stack">
        <p class="verdict-word">Healthy</p>
        <p class="title">A title, 20/28</p>
        <h2>A section, 16/24</h2>
        <p>Body, 14/20. Can lose 1 of 3. 0123456789</p>
        <p class="label">A label, 13/20</p>
        <p>
          <kbd>Ctrl K</kbd> <kbd>g</kbd> <kbd>m</kbd> <code>/registry/pods/default/web-0</code>
        </p>
      </div>
    </Section>
  );
}
