/** @jsxImportSource #console */
/** The pages that show, grant and revoke leases. */
import { create } from "@bufbuild/protobuf";
import { emptyBytes, fromBinaryString } from "../../../base/bytes";
import { hex16 } from "../../../base/ids";
import { LeaseGrantRequestSchema, LeaseRevokeRequestSchema } from "../../../proto/gen/etcd/rpc_pb";
import { keyBounds } from "../../../service/browse/key-scanner";
import { leaseSorts, type ListedLease } from "../../../service/browse/lease-browser";
import { Problem } from "../../../api/http/problem";
import { Empty, NoticeBox, Section } from "../../components/boxes";
import { Button, CancelButton, LinkButton, NextPageButton } from "../../components/button";
import { Form, Hidden, QueryForm, SelectField, TextField } from "../../components/form";
import { Live } from "../../components/live";
import { Table } from "../../components/table";
import { CommandsSection, Fact, Facts, Meter, Mono } from "../../components/values";
import { WriterName } from "../../components/writer";
import type { Html } from "../../html";
import { grantStep } from "../../lease-steps";
import { succeeded } from "../../outcome";
import type { Action, Outcome, Page, PageContent, PageRequest } from "../../page";
import { countOf, plural, secondsText } from "../../../base/text/format";
import { fieldText } from "../../../values/visible";
import { address } from "../../query";
import { RollbackWarning } from "../rollbacks";
import { StaleNotice } from "./banners";
import { ctl, curl, option, restCtl } from "./commands";
import { ttlOf } from "./lease-input";
import { leasePage } from "./lease-page";
import { KeyLink, leaseHref, LeaseLink } from "./links";
import { parameter, queryBytes, searchOf } from "./list-url";
import { writesSome } from "./rights";

const rowsMax = 50;
const sortOptions = [
  { value: "granted", text: "Creation order" },
  { value: "expiry", text: "Remaining time" },
  { value: "ttl", text: "TTL" },
  { value: "keys", text: "Key count" },
] as const;
const trail = [{ text: "Leases", href: "/ui/leases" }];

export function Countdown({
  remainingMs,
  ttlSeconds,
}: {
  readonly remainingMs: number | undefined;
  readonly ttlSeconds?: number;
}): Html {
  if (remainingMs === undefined) return <span class="unknown">unknown</span>;
  const text = secondsText(Math.floor(remainingMs / 1_000));
  return (
    <span class="countdown">
      <span>{text}</span>
      {ttlSeconds !== undefined && (
        <Meter share={remainingMs / 1_000 / ttlSeconds} label={`of ${secondsText(ttlSeconds)}`} />
      )}
    </span>
  );
}

/** Shows who last wrote a lease's first key. That client counts as the holder, because leases record no owner. */
function Holder({
  request: { services, call },
  lease: {
    keys: [key],
  },
}: {
  readonly request: PageRequest;
  readonly lease: ListedLease;
}): Html {
  if (key === undefined) return <span class="unknown">unknown</span>;
  const { revision } = services.browser.scans.stamp(keyBounds(key), call);
  return <WriterName writer={services.history.writerOf(BigInt(revision))} />;
}

const list = leasePage("/leases", "leases", async (request, { leases, staleNotice, timesOf }) => {
  const { call, query, origin } = request;
  const find = queryBytes(query, "find") ?? emptyBytes;
  const sort = leaseSorts.find((name) => name === query.text("sort")) ?? "granted";
  const question = { search: searchOf(query)?.text ?? "", sort, descending: query.has("descending") };
  const from = query.number("from") ?? 0;
  const { rows, count } = await leases.page(question, from, rowsMax, call);
  const next = from + rowsMax < count ? from + rowsMax : undefined;
  const href = (change: { sort?: string; descending?: boolean; from?: number }): string =>
    address("/ui/leases", { ...parameter("find", find), sort, descending: question.descending, ...change });
  const isFiltered = question.search !== "";
  const flags = `${isFiltered ? option("find", find) : ""} --sort=${sort}${question.descending ? " --descending" : ""}`;
  const times = await timesOf(rows.map(({ id }) => id));
  return {
    title: "Leases",
    actions: (
      <LinkButton href="/ui/leases/new" kind="primary" icon="plus">
        Grant a lease
      </LinkButton>
    ),
    body: (
      <>
        <QueryForm action="/leases" class="inline filter key-filter" role="search">
          <TextField
            label="Key or lease ID"
            name="find"
            type="search"
            mono
            value={fieldText(find)}
            autocomplete="on"
          />
          <SelectField label="Sort by" name="sort" value={sort} options={sortOptions} />
          {question.descending && <input type="hidden" name="descending" value="" />}
          <Button icon="search">Filter</Button>
        </QueryForm>
        <Live id="leases" as="div" still>
          {staleNotice}
          <p class="muted progress">{plural(count, isFiltered ? "matching lease" : "lease")}</p>
          {rows.length === 0 ? (
            <Empty
              title={count > 0 ? "No leases on this page" : isFiltered ? "No matching leases" : "No leases"}
            >
              <p>A lease expires unless a client renews it. When it expires, its keys are deleted.</p>
            </Empty>
          ) : (
            <Table
              caption="Leases"
              sorting={{
                by: sort,
                descending: question.descending,
                href: (by, descending) => href({ sort: by, descending }),
              }}
              class="stacked"
              rows={rows}
              rowId={({ id }) => `lease-${hex16(id)}`}
              columns={[
                {
                  head: "Lease",
                  names: true,
                  sort: "granted",
                  cell: ({ id }) => <LeaseLink request={request} id={id} />,
                },
                {
                  head: "Expires in",
                  sort: "expiry",
                  priority: 1,
                  cell: (lease) => (
                    <Countdown remainingMs={times.get(lease.id)} ttlSeconds={lease.grantedTtlSeconds} />
                  ),
                },
                {
                  head: "TTL",
                  numeric: true,
                  sort: "ttl",
                  cell: (lease) => secondsText(lease.grantedTtlSeconds),
                },
                { head: "Holder", cell: (lease) => <Holder request={request} lease={lease} /> },
                {
                  head: "Keys",
                  sort: "keys",
                  bare: true,
                  cell: ({ keys: [key], keyCount }) =>
                    key === undefined ? (
                      <span class="muted">no keys</span>
                    ) : (
                      <>
                        <KeyLink of={fromBinaryString(key)} />
                        {keyCount > 1 && <span class="muted">{` and ${countOf(keyCount - 1)} more`}</span>}
                      </>
                    ),
                },
              ]}
            />
          )}
          {(next !== undefined || query.has("from")) && (
            <nav class="list-foot" aria-label="Pagination">
              {query.has("from") && (
                <LinkButton href={href({})} kind="quiet">
                  First page
                </LinkButton>
              )}
              {next !== undefined && <NextPageButton href={href({ from: next })} />}
            </nav>
          )}
        </Live>
        <CommandsSection
          of={[
            restCtl(request, `lease list --detail${flags}`),
            isFiltered
              ? undefined
              : curl(origin, `/leases?sort=${sort}${question.descending ? "&order=desc" : ""}`),
          ]}
        />
      </>
    ),
  };
});

function idOf({ path: { id = "" } }: PageRequest): bigint {
  if (!/^[\da-f]{1,16}$/i.test(id))
    throw new Problem("not-found", "Invalid lease ID: expected up to 16 hexadecimal digits.");
  return BigInt.asIntN(64, BigInt(`0x${id}`));
}

function Keys({ lease: { keys, keyCount } }: { readonly lease: ListedLease }): Html {
  return (
    <ul class="first-keys" aria-label="Attached keys">
      {keys.map((key) => (
        <li>
          <KeyLink of={fromBinaryString(key)} />
        </li>
      ))}
      {keyCount > keys.length && <li class="muted">{`and ${plural(keyCount - keys.length, "more key")}`}</li>}
    </ul>
  );
}

const ended = (
  <Empty title="Lease not found">
    <p>The lease has expired, was revoked, or never existed.</p>
    <LinkButton href="/ui/leases">Show all leases</LinkButton>
  </Empty>
);

const one = leasePage("/leases/:id", "leases", async (request, { leases, staleNotice, timesOf }) => {
  const { call, origin } = request;
  const id = idOf(request);
  const times = await timesOf([id]);
  const lease = leases.get(id, rowsMax, call);
  return {
    title: `Lease ${hex16(id)}`,
    trail,
    status: lease === undefined ? 404 : 200,
    actions: (
      <Live id="revoke" still>
        {leases.may(id, "write", call) && (
          <LinkButton href={`${leaseHref(id)}/revoke`} icon="trash-2">
            Revoke lease
          </LinkButton>
        )}
      </Live>
    ),
    body: (
      <>
        <Live id="lease" as="div" still>
          {staleNotice}
          {lease === undefined ? (
            ended
          ) : (
            <>
              <Facts class="key-facts">
                <Fact label="ID">
                  <Mono text={hex16(id)} copy />
                </Fact>
                <Fact label="Expires in" help="unless renewed">
                  <Countdown remainingMs={times.get(id)} ttlSeconds={lease.grantedTtlSeconds} />
                </Fact>
                <Fact label="Granted TTL">{secondsText(lease.grantedTtlSeconds)}</Fact>
                <Fact label="Holder" help="writer of its first key">
                  <Holder request={request} lease={lease} />
                </Fact>
              </Facts>
              <Section title={plural(lease.keyCount, "key")}>
                <Keys lease={lease} />
              </Section>
            </>
          )}
        </Live>
        {leases.may(id, "write", call) && request.maySubmit("/ui/key/preview") && (
          <QueryForm action="/key/edit" class="inline fields decide">
            <TextField
              label="Attach a key"
              name="k"
              help="An existing or new key. A preview is shown before it is attached."
              mono
              required
            />
            <input type="hidden" name="lease" value={hex16(id)} />
            <Button icon="plus">Attach key</Button>
          </QueryForm>
        )}
        <CommandsSection
          of={[ctl(request, `lease timetolive --keys ${hex16(id)}`), curl(origin, `/leases/${hex16(id)}`)]}
        />
      </>
    ),
  };
});

const revokeCommand = (request: PageRequest, id: bigint) => ctl(request, `lease revoke ${hex16(id)}`)!;

const fingerprintOf = (keys: readonly string[]): string => Bun.hash(JSON.stringify(keys)).toString(36);

async function revokeContent(request: PageRequest, hasChanged = false): Promise<PageContent> {
  const {
    services: { browser },
    call,
  } = request;
  const id = idOf(request);
  const fresh = await browser.confirm();
  const lease = browser.leases.get(id, rowsMax, call);
  return {
    title: `Revoke lease ${hex16(id)}?`,
    trail,
    status: lease === undefined ? 404 : hasChanged ? 409 : 200,
    body:
      lease === undefined ? (
        ended
      ) : (
        <>
          {!fresh && <StaleNotice request={request} />}
          {hasChanged && (
            <NoticeBox
              tone="warn"
              role="alert"
              title="The lease was not revoked: its keys changed after the preview"
            />
          )}
          <p class="lead">{`This deletes ${plural(lease.keyCount, "key")}. Any lock or leadership held through this lease passes to the next waiter, even if the current holder is still running.`}</p>
          <RollbackWarning
            request={request}
            affects={(key) => browser.scans.row(key, request.services.store.revision, call).lease === id}
          />
          <Keys lease={lease} />
          <Form request={request} action={`/leases/${hex16(id)}/revoke`} class="decide">
            <Hidden fields={{ count: lease.keyCount, listed: fingerprintOf(lease.keys) }} />
            <div class="actions">
              <Button kind="danger" reason={fresh ? undefined : "This member cannot reach a leader."}>
                Revoke lease
              </Button>
              <CancelButton href={leaseHref(id)} />
            </div>
          </Form>
          <CommandsSection
            of={[revokeCommand(request, id), curl(request.origin, `/leases/${hex16(id)}`, "-X DELETE")]}
          />
        </>
      ),
  };
}

const revoke: Action = {
  path: "/leases/:id/revoke",
  memory: "small",
  section: "leases",
  permission: "lease-write",
  async run(request): Promise<Outcome> {
    const { services, call, form } = request;
    const ID = idOf(request);
    await services.browser.confirm();
    const lease = services.browser.leases.get(ID, rowsMax, call);
    const isAsShown =
      lease !== undefined &&
      lease.keyCount <= Number(form.text("count")) &&
      fingerprintOf(lease.keys) === form.text("listed");
    if (!isAsShown) return { kind: "page", content: await revokeContent(request, true) };
    await services.lease.leaseRevoke(create(LeaseRevokeRequestSchema, { ID }), call);
    return succeeded("/ui/leases", `Lease ${hex16(ID)} revoked`, revokeCommand(request, ID));
  },
};

function grantContent(request: PageRequest): PageContent {
  return {
    title: "Grant a lease",
    trail,
    body: (
      <>
        <Form request={request} action="/leases/new" inPlace class="narrow">
          <TextField
            label="TTL"
            name="ttl"
            help="For example, 600, 10m or 7d. The console does not renew the lease."
            value="600"
            width={12}
            required
            autofocus
            autocomplete="on"
          />
          <Button kind="primary">Grant lease</Button>
        </Form>
        <CommandsSection note="with a TTL of 600 seconds" of={[ctl(request, "lease grant 600")]} />
      </>
    ),
  };
}

const grant: Action = {
  path: "/leases/new",
  memory: "small",
  section: "leases",
  permission: "user",
  async run(request): Promise<Outcome> {
    const seconds = ttlOf(request.form.text("ttl")?.trim() ?? "");
    const { ID, TTL } = await request.services.lease.leaseGrant(
      create(LeaseGrantRequestSchema, { TTL: BigInt(seconds) }),
      request.call,
    );
    return succeeded(leaseHref(ID), `Lease ${hex16(ID)} granted with a TTL of ${secondsText(Number(TTL))}`, {
      text: grantStep(ctl(request, `lease grant ${seconds}`)!, ID),
    });
  },
};

export const leasePages: readonly Page[] = [
  list,
  {
    path: grant.path,
    memory: "small",
    section: "leases",
    permission: "user",
    allows: writesSome,
    render: grantContent,
  },
  one,
  {
    path: revoke.path,
    memory: "large",
    section: "leases",
    permission: "user",
    allows: writesSome,
    render: revokeContent,
  },
];
export const leaseActions: readonly Action[] = [grant, revoke];
