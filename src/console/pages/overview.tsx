/** @jsxImportSource #console */
/** The console's home page. It shows the cluster's health and explains any problems. */
import { type ConditionName, conditionTable } from "../../base/domain/condition-table";
import { isFreezeAlarm } from "../../base/domain/migration-freeze";
import { replaceAdvice } from "../../service/deployment/advice";
import type { ClusterView, MemberView } from "../../service/status/cluster-status";
import { isProblem } from "../../service/status/conditions/list";
import { isUnrestorable, type LastBackup } from "../../service/snapshots/last-backup";
import type { MemberStatus, Posture } from "../../service/status/member-status";
import { Disclosure, NoticeBox, Section } from "../components/boxes";
import { Drawing } from "../components/drawing";
import { Icon } from "../components/icon";
import { Live } from "../components/live";
import { Vitals } from "../components/member-plots";
import { Prose } from "../components/prose";
import { Figure, State, verdictTone } from "../components/state";
import type { Column } from "../components/table";
import { Amount, Commands, Fact, Facts, Meter, Mono, Time } from "../components/values";
import type { Child, Html } from "../html";
import type { Page, PageRequest } from "../page";
import { bytesOf, countOf, spanOf } from "../../base/text/format";
import { isFresh } from "../../service/status/member-state";
import { slowRequestMs } from "../../service/status/slowness";
import { clientUrlOf, nameOfId, plainText, skewText } from "../words";
import { Conditions } from "./conditions";
import { FullIn } from "./space/forecast";
import { FirstSteps, isLocalMember, MoreMembers } from "./first-steps";
import { curl, keelson } from "./keys/commands";
import { LostQuorum } from "./lost-quorum";
import { ctlCommand, memberCommand } from "./member-commands";
import { figureColumn, GrowButton, lagColumn, MembersTable, milliseconds, Upgrade } from "./members";
import { LimitSuspect } from "./quotas/links";
import { StandbyPanel } from "./standby";
import { Warnings, WarningSummary } from "./warnings";

const { skewWarningMs } = conditionTable.clock.levels;
const { fsyncWarningMs } = conditionTable.disk.levels;
const { quotaWarningShare, freeWarningBytes, freeCriticalShare } = conditionTable.space.levels;

function hasProblem({ conditions }: ClusterView, name: ConditionName): boolean {
  return conditions.some((condition) => condition.name === name && isProblem(condition));
}

/** A figure is marked only together with its condition, so that the page always says why. */
function isSlowFsync(view: ClusterView, p99Ms: number | undefined): boolean {
  return (p99Ms ?? 0) >= fsyncWarningMs && hasProblem(view, "disk");
}

function isSlowRequest({ verdict }: ClusterView, p99Ms: number): boolean {
  return p99Ms >= slowRequestMs && verdict.slowness !== undefined;
}

function isShortOfSpace({ diskFreeBytes = Infinity, diskFreeShare = 1 }: MemberStatus): boolean {
  return diskFreeBytes < freeWarningBytes || diskFreeShare < freeCriticalShare;
}

export const overview: Page = {
  path: "/",
  memory: "small",
  section: "overview",
  permission: "user",
  live: true,
  async render(request) {
    const series = await request.services.status.series();
    const view = request.services.status.view(request.call);
    const isLocal = isLocalMember(view);
    return {
      title: "Overview",
      actions: <GrowButton view={view} isMain={view.members.length === 1 && !isLocal} />,
      body: (
        <div class="overview">
          <div class="hero">
            <Live id="verdict" as="div" still class="hero-verdict">
              <VerdictWords view={view} nowMs={request.nowMs} />
            </Live>
            <Vitals
              all={series}
              nowMs={request.nowMs}
              isWarning={(name, sample) =>
                (name === "fsyncP99Ms" && isSlowFsync(view, sample)) ||
                (name === "requestP99Ms" && isSlowRequest(view, sample))
              }
            />
          </div>
          <Live id="remedies" as="div" still class="remedies">
            <LostQuorum view={view} />
          </Live>
          <Live id="alarms" as="div">
            <Alarms view={view} request={request} />
          </Live>
          <Warnings of={view.conditions} at="verdict" />
          {view.standby && (
            <Live id="standby" as="div" still>
              <StandbyPanel of={view.standby} nowMs={request.nowMs} />
            </Live>
          )}
          {isLocal && !view.standby && request.may.root && <FirstSteps request={request} />}
          <div class="halves">
            <Section title="Replication">
              <Live id="drawing" as="div" class="hero-drawing" still>
                <Drawing view={view} />
              </Live>
            </Section>
            <Events view={view} nowMs={request.nowMs} />
          </div>
          <Live id="more-members" as="div" still>
            <MoreMembers view={view} request={request} />
          </Live>
          <MembersTable view={view} columns={memberColumns(view)} />
          <Warnings of={view.conditions} at="members" />
          <Data view={view} nowMs={request.nowMs} />
          <Warnings of={view.conditions} at="data" />
          <Details view={view} needsUser={request.needsUser} />
          <Conditions of={view.conditions} nowMs={request.nowMs} />
          <Commands of={[keelson(request, "status --events"), curl(request.origin, "/overview")]} />
        </div>
      ),
    };
  },
};

/** For each cause of slowness, a link to the page with the details. */
const ways = {
  load: ["/ui/activity?range=1m", "Show this client's requests"],
  processor: ["/ui/activity?range=1m", "Show requests"],
  unknown: ["/ui/activity?range=1m&list=slow", "Show slow requests"],
  stall: ["/ui/metrics?range=15m#live-plot-stallMs", "Show stalls"],
  disk: ["/ui/metrics?range=15m#live-plot-fsyncP99Ms", "Show fsync latency"],
  network: ["/ui/metrics?range=15m#live-plot-roundTripMs", "Show round-trip times"],
} as const;

function VerdictWords({ view, nowMs }: { readonly view: ClusterView; readonly nowMs: number }): Html {
  const { verdict, leader, term } = view;
  const tone = verdictTone(verdict);
  const { safe = [], forced } = verdict.remedies ?? {};
  const reasons = verdict.reasons.filter((text) => text !== forced && !safe.includes(text));
  const sinceMs = view.members.find(({ id }) => id === leader)?.status?.leaderSinceMs;
  return (
    <>
      <p class={`verdict verdict-word ${tone}`}>{verdict.label}</p>
      <p class="verdict-sentence">
        <Prose text={verdict.sentence} />
      </p>
      {reasons.length > 0 && (
        <ul class="reasons">
          {reasons.map((reason) => (
            <li>
              <Prose text={reason} />
            </li>
          ))}
        </ul>
      )}
      {(verdict.cause === "clients-rejected" || verdict.cause === "requests-failing") && (
        <p>
          <a href="/ui/activity?range=1m&list=errors">Show errors by cause and client</a>
        </p>
      )}
      {verdict.slowness && (
        <p>
          <a href={ways[verdict.slowness.cause][0]}>{ways[verdict.slowness.cause][1]}</a>
        </p>
      )}
      {verdict.slowness && <LimitSuspect of={verdict.slowness} />}
      <WarningSummary of={view.conditions} />
      <p class="muted">
        {leader === undefined ? (
          `This member cannot reach a leader (term ${term})`
        ) : (
          <>
            Leader: {nameOfId(view, leader)} (term {term})
            {sinceMs !== undefined && (
              <>
                {", for "}
                <Time atMs={sinceMs} nowMs={nowMs} since />
              </>
            )}
          </>
        )}
      </p>
      <Upgrade view={view} />
    </>
  );
}

/** Whether the usual steps for an alarm would be wrong. The verdict then has the right ones. */
function needsOnlyVerdict({ verdict, members }: ClusterView, type: string, member: string): boolean {
  if (type === "nospace") return verdict.cause === "disk-full" || verdict.cause === "alarm";
  return !members.some(({ id }) => id === member);
}

function Alarms({ view, request }: { readonly view: ClusterView; readonly request: PageRequest }): Html {
  const connection = { ...request, origin: clientUrlOf(view, request.origin) };
  const disarm = ctlCommand(connection, "alarm disarm");
  return (
    <>
      {view.alarms.map(({ type, member }) =>
        isFreezeAlarm({ type, member }) ? (
          <NoticeBox tone="warn" title="Before you unfreeze this cluster">
            <p>
              This cluster is missing all writes that the target has accepted since the cut-over.{" "}
              <a href="/ui/help/migration">Learn more</a>
            </p>
            <Commands title="Unfreeze" of={[disarm]} />
          </NoticeBox>
        ) : needsOnlyVerdict(view, type, member) ? undefined : type === "nospace" ? (
          <NoticeBox tone="bad" title={`NOSPACE alarm: the database on ${nameOfId(view, member)} is full`}>
            <p>
              The <a href="/ui/space">Space</a> page shows which keys use the most space and how much
              compaction would reclaim. <a href="/ui/help/space#nospace">Learn more</a>
            </p>
            <Commands
              title="Find unused keys, and compact after you have deleted them"
              of={[keelson(connection, "space"), keelson(connection, "space compact now")]}
            />
          </NoticeBox>
        ) : (
          <NoticeBox
            tone="bad"
            title={`CORRUPT alarm: the data on ${nameOfId(view, member)} differs from the other members`}
          >
            <p>
              All writes are rejected. Compare the members&#39; hashes.{" "}
              {replaceAdvice(view.deployment, "the member that differs")} Then disarm the alarm.{" "}
              <a href="/ui/help/troubleshooting#corrupt-alarm">Learn more</a>
            </p>
            <Commands
              title="Recovery steps"
              of={[
                ctlCommand(connection, "endpoint hashkv --cluster"),
                ...(view.deployment === "static"
                  ? [
                      memberCommand(
                        connection,
                        "remove",
                        view.members.find(({ id }) => id === member)!,
                      ),
                    ]
                  : []),
                disarm,
              ]}
            />
          </NoticeBox>
        ),
      )}
    </>
  );
}

const bytes = (count: number | undefined): Html | undefined =>
  count === undefined ? undefined : <Amount of={bytesOf(count)} />;

/** An unknown figure stays undefined, so that its column shows a dash. */
const marked = (figure: Child, isWarning: boolean): Html | undefined =>
  figure === undefined ? undefined : <Figure isWarning={isWarning}>{figure}</Figure>;

function memberColumns(view: ClusterView): Column<MemberView>[] {
  const skews = view.members.filter(isFresh).map(({ skewMs = 0 }) => skewMs);
  const clock = figureColumn("clock", "Clock", (_, { id, skewMs }) =>
    id === view.self
      ? "reference"
      : skewMs === undefined
        ? undefined
        : marked(skewText(skewMs), Math.abs(skewMs) >= skewWarningMs),
  );
  return [
    lagColumn,
    figureColumn("fsync", "fsync p99", ({ fsyncP99Ms }) =>
      marked(milliseconds(fsyncP99Ms), isSlowFsync(view, fsyncP99Ms)),
    ),
    figureColumn("memory", "Memory", (status) => bytes(status.memoryBytes)),
    figureColumn(
      "disk",
      "Free space",
      (status) => marked(bytes(status.diskFreeBytes), isShortOfSpace(status)),
      { priority: 3 },
    ),
    ...(Math.max(...skews) - Math.min(...skews) >= skewWarningMs ? [clock] : []),
    figureColumn("up", "Uptime", (status) => <Amount of={spanOf(status.uptimeMs)} />, { priority: 3 }),
  ];
}

const ownStatus = ({ members, self }: ClusterView) => members.find(({ id }) => id === self)?.status;

function Data({ view, nowMs }: { readonly view: ClusterView; readonly nowMs: number }): Html {
  const status = ownStatus(view);
  if (status === undefined) return <></>;
  const { quotaBytes, databaseBytes } = status;
  const share = databaseBytes / (quotaBytes ?? Infinity);
  const tone = share >= 1 ? "bad" : share >= quotaWarningShare ? "warn" : undefined;
  return (
    <Facts class="data">
      <Fact label="Keys">
        <Live id="keys" still>
          {countOf(status.keys)}
        </Live>
      </Fact>
      <Fact label="Database">
        <Live id="quota" as="div" still>
          {marked(bytes(databaseBytes), tone !== undefined)}
          {quotaBytes !== undefined && (
            <>
              {" "}
              <span class="muted">of</span> {bytes(quotaBytes)}
              <Meter
                share={share}
                label={`${Math.floor(share * 100)} % of the quota used`}
                {...(tone && { tone })}
              />
            </>
          )}
        </Live>
      </Fact>
      <Fact label="Full in">
        <Live id="days" still>
          <FullIn sizes={status} />
        </Live>
      </Fact>
      <Fact label="Last backup">
        <Live id="snapshot" still>
          <LastBackupWords view={view} nowMs={nowMs} />
        </Live>
      </Fact>
    </Facts>
  );
}

/** The page that lists the copy. No page lists a snapshot that a client has downloaded. */
function pageOfCopy(last: LastBackup): string | undefined {
  if (last.scheduled === true) return "/ui/backups";
  return last.inDataDirectory ? "/ui/snapshots" : undefined;
}

function LastBackupWords({ view, nowMs }: { readonly view: ClusterView; readonly nowMs: number }): Html {
  const { lastBackup: last, backupSchedule } = view;
  const isWarning = hasProblem(view, "backup");
  if (isUnrestorable(view))
    return (
      <>
        {marked("not restorable", true)}, <a href="/ui/backups">see Backups</a>
      </>
    );
  if (last === undefined)
    return (
      <>
        {marked("none found", isWarning)}, <a href="/ui/backups">schedule backups</a>
      </>
    );
  const [href, revision] = [pageOfCopy(last), `revision ${last.revision}`];
  return (
    <>
      {last.scheduled !== true && `${backupSchedule === undefined ? "none scheduled; " : ""}snapshot of `}
      {href === undefined ? revision : <a href={href}>{revision}</a>}
      {`, ${plainText(last.place)}, `}
      {marked(<Time atMs={last.takenAtMs} nowMs={nowMs} />, isWarning)}
    </>
  );
}

/** Starts collapsed, because the conditions report what is wrong with any of these. */
function Details({ view, needsUser }: { readonly view: ClusterView; readonly needsUser: boolean }): Html {
  const status = ownStatus(view);
  if (status === undefined) return <></>;
  const versions = new Set(view.members.filter(isFresh).map((member) => member.status!.version));
  return (
    <Disclosure summary="Cluster details" class="cluster-details">
      <Facts class="list">
        <Fact label="Cluster ID">
          <Mono text={view.clusterId} copy />
        </Fact>
        <Fact label="Version">
          <Live id="versions">{plainText([...versions].sort().join(", "))}</Live>
        </Fact>
        <Fact label="Compacted revision">
          <Live id="compacted">
            {status.compactedRevision < 0 ? "never compacted" : status.compactedRevision}
          </Live>
        </Fact>
        <Fact label="Leader changes">
          <Live id="changes">{countOf(status.leaderChanges)}</Live>
          <span class="muted"> since this member started</span>
        </Fact>
        <Fact label="Settings">
          <a href={`/ui/members/${view.self}#settings`}>Show settings</a>
        </Fact>
        <Fact label="Access">
          <PostureWords of={status.posture} needsUser={needsUser} />
        </Fact>
      </Facts>
    </Disclosure>
  );
}

function PostureWords({ of, needsUser }: { readonly of: Posture; readonly needsUser: boolean }): Html {
  const open = !of.loopbackOnly && !of.clientTls;
  return (
    <ul class="posture">
      <li>
        {open ? (
          <State tone="warn">Client traffic is not encrypted</State>
        ) : of.clientTls ? (
          "Clients use TLS"
        ) : (
          "Local clients only"
        )}
      </li>
      {needsUser ? (
        <li>Authentication is required for all clients</li>
      ) : of.closedStandby ? (
        <li>Clients need the admin token or a certificate, because the source requires credentials</li>
      ) : of.adminToken ? (
        <li>The console and REST API require the admin token</li>
      ) : (
        <li class="muted">
          The console and REST API accept local connections only, including those from a local proxy. Behind
          nginx or HAProxy, set <code class="nowrap">--admin-token-file</code>.
        </li>
      )}
      {!needsUser && !of.closedStandby && (
        <li class="muted">Authentication is disabled: clients have full access</li>
      )}
    </ul>
  );
}

const newestEvents = 4;

function Events({ view: { events }, nowMs }: { readonly view: ClusterView; readonly nowMs: number }): Html {
  const listOf = (shown: ClusterView["events"]): Child => (
    <ol class="events" data-wait>
      {shown.map(({ atMs, tone, text }) => (
        <li>
          <Time atMs={atMs} nowMs={nowMs} coarse />
          {tone === "muted" ? (
            <span class="state plain">
              <Icon name="circle" />
              {plainText(text)}
            </span>
          ) : (
            <State tone={tone}>{plainText(text)}</State>
          )}
        </li>
      ))}
    </ol>
  );
  return (
    <Section title="Events">
      <Live id="events" as="div" still>
        {events.length === 0 ? (
          <p class="muted">No events since the members started.</p>
        ) : (
          listOf(events.slice(0, newestEvents))
        )}
        {events.length > newestEvents && (
          <Disclosure summary="Earlier events">{listOf(events.slice(newestEvents))}</Disclosure>
        )}
      </Live>
    </Section>
  );
}
