/** @jsxImportSource #console */
/** The page of one member: its state, its replication and its settings. */
import type { ClusterView, MemberView } from "../../service/status/cluster-status";
import type { MemberStatus } from "../../service/status/member-status";
import { comparableSettings, type Setting } from "../../service/deployment/settings";
import { Problem } from "../../api/http/problem";
import { Disclosure, Empty, NoticeBox, Section } from "../components/boxes";
import { LinkButton } from "../components/button";
import { EncryptionState } from "../components/encryption";
import { Live } from "../components/live";
import { State, Tag } from "../components/state";
import { type Column, Table } from "../components/table";
import {
  Amount,
  Commands,
  CommandsSection,
  Fact,
  Facts,
  Mono,
  shellQuoted,
  Time,
} from "../components/values";
import type { Child, Html } from "../html";
import { memberFlags, modelOf } from "../member-flags";
import type { Page, PageRequest, StoreAccess } from "../page";
import { bytesOf, countOf, spanOf, written } from "../../base/text/format";
import { followerOf, isFresh, lagWarningMs } from "../../service/status/member-state";
import {
  findMember,
  isSilent,
  lagOf,
  listenUrls,
  nameOf,
  plainText,
  roleText,
  skewText,
  silence,
} from "../words";
import { curl, keelson } from "./keys/commands";
import { memberArgument } from "./member-commands";
import { isManaged } from "./managed";
import { Feed, MemberStateWords, milliseconds, tripTo } from "./members";
import { clientUrlsOf } from "./new-member";
import type { LogLine } from "../../service/status/recent-log";
import { memberPlots } from "../components/member-plots";
import { slowRequestsOf } from "./activity";

function verificationOf(
  { verifiedAtMs, progress }: NonNullable<MemberStatus["scrub"]>,
  nowMs: number,
): Child {
  if (progress !== undefined) return `in progress, ${Math.floor(progress * 100)} %`;
  return verifiedAtMs === undefined ? "not since startup" : <Time atMs={verifiedAtMs} nowMs={nowMs} />;
}

/** Finds the member that the URL names. Throws a Problem when there is none. */
export function memberOf(view: ClusterView, id: string | undefined): MemberView {
  const member = findMember(view, id);
  if (member === undefined) {
    const isAmbiguous = Boolean(id) && view.members.some(({ name }) => name === id);
    const detail = isAmbiguous ? `Several members are named ${id}.` : `Member ${id} is not in this cluster.`;
    throw new Problem("member-not-found", detail, { fix: "Select a member on the Members page." });
  }
  return member;
}

export const member: Page = {
  path: "/members/:id",
  memory: "small",
  section: "members",
  permission: "user",
  live: true,
  async render(request) {
    const { services, nowMs } = request;
    const view = services.status.view(request.call);
    const shown = memberOf(view, request.path["id"]);
    const argument = memberArgument(view, shown);
    const follower = followerOf(view, shown.id);
    const isRunning = !isSilent(shown) && shown.name !== "";
    const isAskable = request.may.root && isFresh(shown);
    const lines = isAskable ? await services.logs.of(BigInt(`0x${shown.id}`), request.call) : undefined;
    // An empty form token means that this is a live update, which runs every second.
    // Live updates skip the settings, because reading them queries all members.
    const showsSettings = request.may.root && shown.name !== "" && request.formToken !== "";
    // This check writes to the Raft log, so it runs only on request.
    const checksStop = isRunning && request.query.text("check") === "stop" && request.formToken !== "";
    const stop = checksStop ? await services.stopCheck.of(shown.id) : undefined;
    return {
      title: nameOf(shown),
      trail: [{ text: "Members", href: "/ui/members" }],
      actions: (
        <Live id="actions" class="actions" still>
          <Actions member={shown} view={view} />
        </Live>
      ),
      body: (
        <>
          <Live id="head" as="div" still>
            <p class="row">
              <MemberStateWords member={shown} view={view} />
              <Tag>{roleText(shown, view)}</Tag>
              {shown.id === view.self && <span class="muted">Serving this page</span>}
            </p>
            {isSilent(shown) && <Silence member={shown} view={view} />}
            {shown.name === "" && (
              <p class="muted">
                {follower?.snapshot === undefined ? (
                  isManaged(view) ? (
                    "This member has not started yet. In managed mode, it starts when its process reaches the leader."
                  ) : (
                    "This member was added but has not started yet."
                  )
                ) : (
                  <Feed member={shown} view={view} />
                )}
              </p>
            )}
          </Live>
          {isRunning && (
            <p id="stop-check">
              {stop && `${stop.message} `}
              <a href={`/ui/members/${shown.id}?check=stop`}>
                {stop ? "Check again" : "Check whether it is safe to stop"}
              </a>
            </p>
          )}
          <Live id="start" as="div" still>
            {shown.name === "" && !isManaged(view) && (
              <Section
                title="Start the member"
                lead="Run this command on the member's machine. The data directory is created in the working directory."
              >
                <Commands title="" of={[{ tool: "keelson", text: startCommand(request, view, shown) }]} />
              </Section>
            )}
          </Live>
          {shown.status !== undefined && (
            <div class="section">{await memberPlots(request, view, shown.id)}</div>
          )}
          {isFresh(shown) && (await slowRequestsOf(request, shown.id))}
          <Live id="figures" as="div" still>
            {shown.status !== undefined && (
              <div class="halves">
                <Replication member={shown} view={view} nowMs={nowMs} />
                <Machine member={shown} view={view} />
              </div>
            )}
          </Live>
          <Live id="lines" as="div" still>
            {lines !== undefined && (
              <Section title="Recent log lines">
                <Table
                  caption="Recent log lines"
                  class="access-table log-lines"
                  columns={logColumns(nowMs)}
                  rows={lines}
                />
              </Section>
            )}
          </Live>
          <Live id="addresses" as="div" still>
            <Addresses member={shown} />
          </Live>
          {showsSettings && <Settings member={shown} settings={await settingsOf(request, view, shown)} />}
          <CommandsSection
            of={[
              keelson(request, `status --member ${argument}`),
              curl(request.origin, `/members/${argument}`),
            ]}
          />
        </>
      ),
    };
  },
};

function Actions({ member: shown, view }: { readonly member: MemberView; readonly view: ClusterView }): Html {
  const path = `/ui/members/${shown.id}`;
  return (
    <>
      {isSilent(shown) ? (
        <LinkButton
          href={`${path}/replace`}
          kind={view.leader === undefined ? "secondary" : "primary"}
        >{`Replace ${nameOf(shown)}`}</LinkButton>
      ) : shown.name === "" ? undefined : shown.learner ? (
        <LinkButton href={`${path}/promote`} kind="primary">
          {`Promote ${nameOf(shown)}`}
        </LinkButton>
      ) : (
        <LinkButton
          href={`${path}/lead`}
          reason={
            shown.id === view.leader
              ? "This member is already the leader"
              : view.leader === undefined
                ? "This member cannot reach a leader"
                : undefined
          }
        >
          {`Make ${nameOf(shown)} leader`}
        </LinkButton>
      )}
      <LinkButton
        href={`${path}/remove`}
        reason={view.members.length === 1 ? "The only member cannot be removed" : undefined}
      >
        {`Remove ${nameOf(shown)}`}
      </LinkButton>
    </>
  );
}

interface Shown {
  readonly member: MemberView;
  readonly view: ClusterView;
  readonly nowMs: number;
}

function Silence({ member: shown, view }: Omit<Shown, "nowMs">): Html {
  return (
    <NoticeBox tone="bad" title={`${nameOf(shown)} has been unreachable${silence(shown)}`}>
      {view.verdict.kind === "no-quorum" ? (
        <p>
          A member cannot be replaced without a quorum. <a href="/ui/">Overview</a> shows what to do.
        </p>
      ) : (
        <p>
          Acknowledged writes are safe as long as the other members have a quorum. Check that the process is
          running and that its peer URL is reachable. If the member is permanently lost, replace it.
        </p>
      )}
    </NoticeBox>
  );
}

/** The command that starts an added member with an empty data directory. */
function startCommand(request: PageRequest, view: ClusterView, added: MemberView): string {
  const name = request.query.text("name") ?? added.expectedName ?? "NAME";
  const clientUrl = request.query.text("client") ?? clientUrlsOf(view, added);
  const cluster = [
    ...view.members
      .filter((one) => one.id !== added.id && one.name !== "")
      .flatMap((one) => one.peerUrls.map((url) => `${one.name}=${url}`)),
    ...added.peerUrls.map((url) => `${name}=${url}`),
  ].join(",");
  const peerUrls = added.peerUrls.join(",");
  const model = modelOf(view, request);
  return [
    `keelson --name ${shellQuoted(name)} --data-dir ${shellQuoted(`${name}.keelson`)}`,
    `--initial-cluster-state existing --initial-cluster ${shellQuoted(cluster)}`,
    `--listen-peer-urls ${shellQuoted(listenUrls(peerUrls))} --initial-advertise-peer-urls ${shellQuoted(peerUrls)}`,
    `--listen-client-urls ${shellQuoted(listenUrls(clientUrl))} --advertise-client-urls ${shellQuoted(clientUrl)}`,
    ...memberFlags(model, name, clientUrl, peerUrls),
  ].join(" \\\n  ");
}

/** A figure without a value is left out. */
function figure(id: string, label: string, content: Child, still = false): Child {
  return (
    content !== undefined && (
      <Fact label={label}>
        <Live id={id} still={still}>
          {content}
        </Live>
      </Fact>
    )
  );
}

/** For an unreachable member, shows only the leader's current information. */
function Replication({ member: shown, view, nowMs }: Shown): Html {
  const status = isFresh(shown) ? shown.status : undefined;
  const follower = followerOf(view, shown.id);
  if (status === undefined && follower === undefined) return <></>;
  const { receiving, leaderSinceMs } = status ?? {};
  return (
    <Section title="Raft">
      <Facts class="list">
        {figure("term", "Term", status?.term)}
        {figure("behind", "Lag", status && lagWords(shown))}
        {figure("feed", "Replication", follower && <Feed member={shown} view={view} />)}
        {figure(
          "receiving",
          "Snapshot",
          receiving &&
            `${receiving.stage}, ${written(bytesOf(receiving.doneBytes))} of ${written(bytesOf(receiving.totalBytes))}`,
        )}
        {figure("match", "Match index", shown.id === view.leader ? status?.lastIndex : follower?.match)}
        {figure("applied", "Applied index", status?.applied)}
        {figure("commit", "Commit index", status?.commit)}
        {figure(
          "log",
          "Raft log",
          status &&
            `entries ${status.firstIndex} to ${status.lastIndex} (${written(bytesOf(status.logBytes))})`,
        )}
        {figure("trip", "Round trip", milliseconds(tripTo(view, shown)), true)}
        {leaderSinceMs !== undefined &&
          figure(
            "leader-since",
            "Leader unchanged for",
            <Time atMs={leaderSinceMs} nowMs={nowMs} since />,
            true,
          )}
      </Facts>
    </Section>
  );
}

function lagWords(shown: MemberView): Child {
  if (shown.lagEntries === 0) return "0 entries";
  const text = lagOf(shown);
  return (shown.lagMs ?? 0) >= lagWarningMs ? <State tone="warn">{text}</State> : text;
}

function Machine({ member: shown, view }: Omit<Shown, "nowMs">): Html {
  const { status, skewMs, newestLevel } = shown;
  if (status === undefined || !isFresh(shown)) return <></>;
  const recent = (ms: number | undefined): Html =>
    milliseconds(ms) ?? <span class="muted">no recent data</span>;
  return (
    <Section title="Host">
      <Facts class="list">
        {figure("version", "Version", `${status.version}, etcd ${status.etcdVersion}`)}
        {figure("level", "Highest feature level", newestLevel)}
        {figure("uptime", "Uptime", <Amount of={spanOf(status.uptimeMs)} />, true)}
        {figure("fsync", "fsync p99", recent(status.fsyncP99Ms))}
        {figure("request", "Request p99", recent(status.requestP99Ms))}
        {figure("stall", "Longest stall", recent(status.longestStallMs))}
        {figure("memory", "Memory", <Amount of={bytesOf(status.memoryBytes)} />, true)}
        {figure(
          "database",
          "Database",
          <>
            <Amount of={bytesOf(status.databaseBytesInUse)} /> <span class="muted">in use of</span>{" "}
            <Amount of={bytesOf(status.databaseBytes)} />
          </>,
        )}
        {figure("scrub", "Data verified", status.scrub && verificationOf(status.scrub, status.wallMs), true)}
        {status.diskFreeBytes !== undefined &&
          figure("disk", "Free disk space", <Amount of={bytesOf(status.diskFreeBytes)} />)}
        {figure("encryption", "Data directory", <EncryptionState member={shown} />, true)}
        {figure("watchers", "Watchers", countOf(status.watchers))}
        {shown.id !== view.self && skewMs !== undefined && figure("clock", "Clock", skewText(skewMs))}
      </Facts>
    </Section>
  );
}

const logColumns = (nowMs: number): readonly Column<LogLine>[] => [
  {
    head: "Message",
    names: true,
    cell: ({ text, fields, count }) => [
      plainText(text),
      " ",
      count > 1 && <Tag>{`${countOf(count)} times`}</Tag>,
      fields !== undefined && <span class="second-line">{plainText(fields)}</span>,
    ],
  },
  {
    head: "Level",
    bare: true,
    cell: ({ level }) =>
      level === "info" ? (
        <span class="muted">info</span>
      ) : (
        <State tone={level === "warn" ? "warn" : "bad"}>{level}</State>
      ),
  },
  {
    head: "Last seen",
    bare: true,
    numeric: true,
    cell: ({ atMs }) => <Time atMs={atMs} nowMs={nowMs} coarse />,
  },
];

function Addresses({ member: { id, peerUrls, clientUrls } }: { readonly member: MemberView }): Html {
  return (
    <Section title="Addresses">
      <Facts class="list narrow-page addresses">
        <Fact label="Member ID">
          <Mono text={id} copy />
        </Fact>
        <Fact label="Peer URLs">
          {peerUrls.map((url) => (
            <Mono text={url} copy />
          ))}
        </Fact>
        <Fact label="Client URLs">
          {clientUrls.length === 0 ? (
            <span class="muted">none until the member starts</span>
          ) : (
            clientUrls.map((url) => <Mono text={url} copy />)
          )}
        </Fact>
      </Facts>
    </Section>
  );
}

interface SettingRow extends Setting {
  /** The other members whose value of this setting differs, such as "m2: 500, m3: 500". */
  readonly differs: string | undefined;
}

/** The settings of a member, compared with those of the others. Undefined when the member does not answer. */
async function settingsOf(
  { services }: StoreAccess,
  view: ClusterView,
  shown: MemberView,
): Promise<readonly SettingRow[] | undefined> {
  const askable = view.members.filter((one) => one.status !== undefined && isFresh(one));
  const answers = await Promise.all(
    askable.map((one) =>
      services.status.settings(BigInt(`0x${one.id}`)).then(
        (settings) => ({ one, settings }),
        () => undefined,
      ),
    ),
  );
  const own = answers.find((answer) => answer?.one.id === shown.id)?.settings;
  const compared = answers.flatMap((answer) =>
    answer === undefined ? [] : [{ one: answer.one, values: comparableSettings(answer.settings) }],
  );
  const ownValues = comparableSettings(own ?? []);
  return own?.map((setting) => {
    const others = compared
      .filter(({ values }) => values[setting.name] !== ownValues[setting.name])
      .map(({ one, values }) => `${nameOf(one)}: ${values[setting.name] ?? "not set"}`);
    return { ...setting, differs: others.length === 0 ? undefined : others.join(", ") };
  });
}

/** The column for differences is only shown when there are any. */
const settingColumns = (differ: boolean): readonly Column<SettingRow>[] => [
  { head: "Setting", names: true, cell: ({ name }) => <code>{name}</code> },
  {
    head: "Value",
    priority: 1,
    cell: ({ value }) => (
      <code>
        {plainText(value)
          .split(/(?<=,)/)
          .map((item, at) => [at > 0 && <wbr />, item])}
      </code>
    ),
  },
  {
    head: "Source",
    cell: ({ from }) => (from === undefined ? <span class="muted">default</span> : <code>{from}</code>),
  },
  ...(differ
    ? [
        {
          head: "Other members",
          cell: ({ differs }: SettingRow) =>
            differs === undefined ? "" : <State tone="warn">{plainText(differs)}</State>,
        },
      ]
    : []),
];

function Settings({
  member: shown,
  settings,
}: {
  readonly member: MemberView;
  readonly settings: readonly SettingRow[] | undefined;
}): Html {
  const said = settings?.filter(({ from }) => from !== undefined) ?? [];
  const isPlain = ({ from, differs }: SettingRow): boolean => from === undefined && differs === undefined;
  return (
    <Section
      title="Effective settings"
      id="settings"
      lead={
        settings === undefined ? undefined : `${said.length} set, ${settings.length - said.length} default`
      }
    >
      {settings === undefined ? (
        <Empty title={`The settings are unavailable because ${nameOf(shown)} is unreachable.`} />
      ) : (
        <div class="stack">
          <Table
            caption="Effective settings"
            class="settings"
            columns={settingColumns(settings.some(({ differs }) => differs !== undefined))}
            rows={settings.filter((setting) => !isPlain(setting))}
            empty="All settings have their default values."
          />
          <Disclosure summary="Defaults">
            <Table
              caption="Default settings"
              class="settings"
              columns={settingColumns(false)}
              rows={settings.filter(isPlain)}
            />
          </Disclosure>
        </div>
      )}
    </Section>
  );
}
