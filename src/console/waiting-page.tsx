/** @jsxImportSource #console */
/**
 * The console of a process that runs no member, for example after a total loss. It has no users, so nobody can sign in.
 * The page is therefore made only from what `/readyz` says, and from fixed advice.
 */
import type { PublicText } from "../base/text/public-text";
import type { Answer } from "../api/http/answer";
import { type Deployment, inTermsOf, settingName, settingSteps } from "../service/deployment/advice";
import { assetAnswer } from "./assets";
import { LinkButton } from "./components/button";
import { Prose, ProseParagraph } from "./components/prose";
import { Instructions, LastResort, NextStep } from "./components/recovery";
import { pageHeaders } from "./headers";
import type { Html } from "./html";
import { ForcedRecovery } from "./pages/lost-quorum";
import { cookiesOf } from "./session";
import { HeadTags, Strip } from "./shell";
import { themeCookie, themeOf } from "./theme";

export interface PublicWait {
  readonly reason: string;
  readonly sentence: PublicText;
  /** Where to find the cause. */
  readonly hint: PublicText;
  readonly cause: string | undefined;
}

interface WaitingRequest {
  readonly method: string;
  readonly path: string;
  header(name: string): string | undefined;
}

interface Explanation {
  readonly title: string;
  readonly known: string;
  readonly next: Html;
  readonly lastResort: Html | undefined;
}

const refreshSeconds = 5;

/** Undefined unless a browser asks for a page of the console, or for one of its files. */
export async function waitingAnswer(
  request: WaitingRequest,
  wait: PublicWait,
  deployment: Deployment,
): Promise<Answer | undefined> {
  const { method, path } = request;
  const asset = await assetAnswer(path, request.header("accept-encoding"));
  if (asset !== undefined) return asset;
  const wantsPage =
    /\btext\/html\b/i.test(request.header("accept") ?? "") && request.header("hx-request") === undefined;
  if (!wantsPage || !/^\/(?:ui(?:\/|$)|$)/.test(path)) return undefined;
  const theme = themeOf(cookiesOf(request.header("cookie")).get(themeCookie));
  const { title, known, next, lastResort } =
    wait.cause === "has-backups" ? afterTotalLoss(deployment) : whileWaiting(wait, deployment);
  const markup = (
    <html lang="en" data-theme={theme}>
      <head>
        <HeadTags title={`${title} · Keelson`} theme={theme} />
      </head>
      <body>
        <Strip view={undefined} nowMs={0} />
        <main class="waiting-page">
          <div class="hero-verdict">
            <h1 class="verdict-word">{title}</h1>
            <p class="verdict-sentence">This member is not serving clients.</p>
            <ProseParagraph text={`${known} ${wait.hint}.`} />
          </div>
          <div class="remedies">
            <NextStep>
              {next}
              <LinkButton href="/ui/" icon="refresh-cw">
                Check again
              </LinkButton>
            </NextStep>
            {lastResort}
          </div>
        </main>
      </body>
    </html>
  );
  // A reload would collapse the steps while they are being read.
  const refreshes = method === "GET" && lastResort === undefined;
  return {
    status: 503,
    headers: { ...pageHeaders, ...(refreshes && { refresh: String(refreshSeconds) }) },
    body: `<!doctype html>${markup.text}`,
  };
}

function afterTotalLoss(deployment: Deployment): Explanation {
  return {
    title: "Waiting for a restore",
    known:
      "The members have no data. The backup destination contains backups, so an empty cluster is not created.",
    next: (
      <>
        <p>
          If the data still exists, for example on disks that are not mounted, restart the members with it.
          Otherwise, restore the latest backup, with that destination in place of DESTINATION:
        </p>
        <Instructions of={settingSteps(deployment, "restore-from", "DESTINATION")} />
        <p class="muted">
          <Prose
            text={`Encrypted backups also require ${settingName(deployment, "restore-identity-file")}. Writes that were not backed up are not restored.`}
          />
        </p>
      </>
    ),
    lastResort: (
      <LastResort title="start empty" risk="Clients will find a cluster without any of their keys or leases.">
        <Instructions of={settingSteps(deployment, "prevent-empty-start", "off")} />
      </LastResort>
    ),
  };
}

const startOthers =
  "Start the members that are down. If they are running, check their logs and the network between the members.";
const keepRunning = "Leave all members running. The console opens when this member is ready.";
const fixCause = "Keep the data directory, and fix the problem that the member's log names.";

const explanations: Readonly<Record<string, readonly [title: string, next: string]>> = {
  starting: ["Starting", keepRunning],
  forming: ["Forming the cluster", keepRunning],
  "catching-up": ["Catching up", keepRunning],
  "no-quorum": [
    "Waiting for a quorum",
    "Open the console of a member that has its data. It shows what to do.",
  ],
  unreachable: ["Waiting for other members", startOthers],
  restore: ["Waiting for a restore", fixCause],
  removed: ["Removed from the cluster", "Use the console of another member."],
};

const quorumLosses: Readonly<Record<string, readonly [known: string, next: string]>> = {
  "members-down": ["It can rejoin the cluster once the other members have a quorum.", startOthers],
  "members-idle": [
    "Too many members are running without usable data, so there is no quorum.",
    "If their data still exists, for example on disks that are not mounted, restart them with that data.",
  ],
};

function whileWaiting({ reason, cause = "", sentence }: PublicWait, deployment: Deployment): Explanation {
  const [title, usual] = explanations[reason] ?? ["Not ready", fixCause];
  const loss = quorumLosses[cause];
  const [known, next] = loss ?? [`Status: ${inTermsOf(deployment, sentence)}.`, usual];
  // `/readyz` does not tell a StatefulSet from other machines, so this page must not either.
  const lastResort = loss && (
    <ForcedRecovery deployment={deployment === "kubernetes" ? "managed" : deployment} />
  );
  return { title, known, next: <p>{next}</p>, lastResort };
}
