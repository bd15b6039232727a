/** @jsxImportSource #console */
/** Verifies a backup destination with a trial restore, and shows the progress and the result. */
import type { Verification } from "../../../backup/verify";
import { verifyJobKind } from "../../../service/backups/backups";
import type { JobView } from "../../../service/jobs";
import { Problem } from "../../../api/http/problem";
import { NoticeBox, Section } from "../../components/boxes";
import { Button, LinkButton } from "../../components/button";
import { Form, Hidden } from "../../components/form";
import { Live } from "../../components/live";
import { CommandsSection, Fact, Facts, Meter } from "../../components/values";
import type { Html } from "../../html";
import { jobStarted } from "../../outcome";
import type { Action, Page, PageRequest } from "../../page";
import { address } from "../../query";
import { countOf } from "../../../base/text/format";
import { IdentityField, postedIdentities } from "../identity-field";
import { curl, keelson } from "../keys/commands";
import { flagText, identityFlag } from "../restore/commands";
import { FullTime } from "../snapshots";
import { BackupProblem, backupTimeMs } from "./problem";
import { backupsArea } from "./status";

function verifyCommand(request: PageRequest, from: string, series: string | undefined, hasIdentity: boolean) {
  const flags = [...flagText("series", series), ...(hasIdentity ? [identityFlag] : [])];
  return keelson(request, ["backup verify", ...flags].join(" "), from);
}

export const startVerification: Action = {
  ...backupsArea,
  path: "/backups/verify",
  memory: "bulk",
  worksWithoutQuorum: true,
  run(request) {
    const { form, call } = request;
    const { jobs, backups } = request.services;
    const identities = postedIdentities(request);
    const from = form.text("from")?.trim() ?? "";
    const series = form.text("series") || undefined;
    const { id } = jobs.start(verifyJobKind, call, (job) => backups.verify(from, series, job, identities));
    return jobStarted(
      address("/ui/backups/verification", { from, series, decrypted: identities.length > 0, job: id }),
      verifyCommand(request, from, series, identities.length > 0),
    );
  },
};

export const verificationPage: Page = {
  ...backupsArea,
  path: "/backups/verification",
  memory: "small",
  live: true,
  render(request) {
    const { query, services, origin } = request;
    const from = query.text("from") ?? "";
    const series = query.text("series");
    const hasIdentity = query.has("decrypted");
    const job = services.jobs.get(query.text("job") ?? "");
    if (job?.kind !== verifyJobKind) {
      throw new Problem("not-found", "Test restore not found on this member.", {
        fix: "Start a new test restore on the Backups tab. Results are lost when the member restarts.",
      });
    }
    return {
      title: "Test restore",
      body: (
        <>
          <p class="lead">
            This member restores the latest state from <code>{from}</code> into a temporary directory. The
            store is not changed. Encrypted backups require an identity.
          </p>
          <Live id="verification" as="div" class="stack">
            <div class="job stack" data-state={job.state}>
              <Outcome of={job} />
            </div>
          </Live>
          {job.state === "running" && (
            <div class="actions while-running">
              <LinkButton href={request.target} icon="refresh-cw">
                Reload
              </LinkButton>
              <Form request={request} action={`/jobs/${job.id}/cancel`} class="bare">
                <Button>Cancel</Button>
              </Form>
            </div>
          )}
          {!hasIdentity && (isChecksumOnly(job) || services.backups.recipients.length > 0) && (
            <Section title="Test with an identity">
              <Form request={request} action="/backups/verify">
                <Hidden fields={{ from, series }} />
                <IdentityField purpose="Required to decrypt and restore the backup." />
                <div class="actions">
                  <Button icon="shield-check">Test a restore</Button>
                </div>
              </Form>
            </Section>
          )}
          <CommandsSection
            of={[
              verifyCommand(request, from, series, hasIdentity),
              curl(origin, address("/backups/verify", { destination: from, series }), "-X POST"),
            ]}
          />
        </>
      ),
    };
  },
};

function isChecksumOnly({ result }: JobView): boolean {
  return (result as Verification | undefined)?.verification === "ciphertext-checksum";
}

function Outcome({ of }: { readonly of: JobView }): Html {
  const { state, done, total, result, error } = of;
  if (state === "running") {
    const share = done / Math.max(1, total);
    return (
      <>
        <Meter share={share} label={`${Math.floor(100 * share)} % done`} />
        <p>{`Restoring, ${Math.floor(100 * share)} %`}</p>
      </>
    );
  }
  if (state !== "done") {
    return (
      <NoticeBox tone="warn" title="The test restore did not finish" role="alert">
        <BackupProblem text={state === "canceled" ? "The job was canceled." : error!} />
      </NoticeBox>
    );
  }
  const { sound, problem, backup, revision, time = "", keys = 0, hashkv, compared } = result as Verification;
  if (isChecksumOnly(of)) {
    return (
      <NoticeBox
        tone={sound ? "ok" : "warn"}
        title="The checksums of the encrypted files match"
        role="status"
      >
        {problem !== undefined && <BackupProblem text={problem} />}
        <p>{`The files contain data up to revision ${revision}. They were not decrypted or restored, because no identity (private key) was provided.`}</p>
      </NoticeBox>
    );
  }
  const title =
    revision === undefined ? "The latest state cannot be restored" : "The latest state can be restored";
  return (
    <>
      <NoticeBox
        tone={sound ? "ok" : revision === undefined ? "bad" : "warn"}
        title={sound || revision === undefined ? title : `${title}, but a backup is damaged`}
        role="status"
      >
        {problem !== undefined && <BackupProblem text={problem} />}
        {compared !== undefined && <p>{`${compared[0]!.toUpperCase()}${compared.slice(1)}.`}</p>}
      </NoticeBox>
      {revision !== undefined && (
        <Facts class="key-facts">
          <Fact label="Revision">{revision}</Fact>
          <Fact label="Point in time">
            <FullTime atMs={Date.parse(time)} />
          </Fact>
          <Fact label="Keys">{countOf(keys)}</Fact>
          <Fact label="HashKV">{String(hashkv)}</Fact>
          <Fact label="Base backup">
            <FullTime atMs={backupTimeMs(backup!)} />
          </Fact>
        </Facts>
      )}
    </>
  );
}
