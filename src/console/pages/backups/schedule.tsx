/** @jsxImportSource #console */
/** The forms that set and stop the backup schedule. */
import {
  BadSchedule,
  keepDefault,
  logIntervalDefault,
  splitDestinations,
} from "../../../config/backups/schedule";
import { containsIdentity } from "../../../base/crypto/age/keys";
import { isRefusal } from "../../../base/errors";
import type { BackupSchedule } from "../../../destination/options";
import { Problem } from "../../../api/http/problem";
import { Button, CancelButton, LinkButton } from "../../components/button";
import { Checkbox, Field, Form, TextArea, TextInput } from "../../components/form";
import { commandAction, FormCommand } from "../../components/form-command";
import { type Command, Commands } from "../../components/values";
import { succeeded } from "../../outcome";
import type { Action, Page, PageContent, PageRequest, PostRequest } from "../../page";
import { curl, curlJson, keelson } from "../keys/commands";
import { flagText } from "../restore/commands";
import { backupsArea } from "./status";

type Values = BackupSchedule & {
  readonly recipients: readonly string[];
  /** The checkbox that accepts unencrypted backups of encrypted data. */
  readonly isUnencrypted?: boolean;
};

const suggested: BackupSchedule = {
  when: "1h",
  to: [],
  keep: keepDefault,
  logInterval: logIntervalDefault,
  maxAge: "auto",
};

export const schedulePage: Page = {
  ...backupsArea,
  path: "/backups/schedule",
  memory: "small",
  async render(request) {
    const { schedule, recipients, version, destinations } = await request.services.backups.status();
    // Saving resumes the listed destinations, so a paused one must be entered on purpose.
    const to = (schedule?.to ?? []).filter(
      (name) => !destinations.some((one) => one.destination === name && one.paused),
    );
    return {
      ...formOf(request, { ...(schedule ?? suggested), to, recipients }, version),
      ...(schedule && { actions: <LinkButton href="/ui/backups/stop">Stop backups</LinkButton> }),
    };
  },
};

function formOf(request: PageRequest, values: Values, version: number, bad?: BadSchedule): PageContent {
  const field = (name: BadSchedule["field"], label: string, help: string) => {
    const invalid = bad?.field === name;
    return (
      <Field label={label} for={name} help={help} problem={invalid ? bad.problem : undefined}>
        {name === "to" || name === "recipients" ? (
          <TextArea id={name} name={name} rows={3} value={values[name].join("\n")} invalid={invalid} />
        ) : (
          <TextInput id={name} name={name} value={values[name]} width={40} invalid={invalid} mono />
        )}
      </Field>
    );
  };
  return {
    title: "Backup schedule",
    status: bad === undefined ? 200 : 422,
    body: (
      <>
        <Form request={request} action="/backups/schedule" inPlace id="schedule">
          <input type="hidden" name="version" value={version} />
          {field(
            "when",
            "Schedule",
            "An interval such as “6h”, a keyword such as “daily”, or a cron expression in UTC such as “30 2 * * *”.",
          )}
          {field(
            "to",
            "Destinations",
            "One per line: a directory that all members share, or s3://bucket/prefix. S3 endpoints and credentials come from each member's flags.",
          )}
          {field(
            "keep",
            "Retention",
            "How many backups to retain for each rule: last, hourly, daily, weekly and monthly. Backups that " +
              "match no rule are deleted after the next backup.",
          )}
          {field(
            "logInterval",
            "Log archive interval",
            "How often the log is archived, for point-in-time restores. With “off”, a recovery loses all writes since the last backup.",
          )}
          {field(
            "maxAge",
            "Maximum age",
            "The alarm is raised when the last successful backup is older than this. “auto” means two scheduled runs.",
          )}
          {field(
            "recipients",
            "Encrypt to",
            "age public keys (age1…), one per line. A restore requires one of the matching private keys. Leave empty to disable encryption.",
          )}
          {request.services.backups.needsEncryptionChoice && (
            <Checkbox name="unencrypted" checked={values.isUnencrypted === true}>
              Without a key, store unencrypted backups although the data directory is encrypted
            </Checkbox>
          )}
          <div class="actions">
            <Button kind="primary">Test and save</Button>
            <CancelButton href="/ui/backups" />
          </div>
        </Form>
        <FormCommand form="schedule" action="/backups/schedule" of={saveCommands(request, values)} />
      </>
    ),
  };
}

function posted({ form }: PostRequest): { values: Values; version: number } {
  const text = (name: string) => form.text(name) ?? "";
  const lines = (name: string) =>
    text(name)
      .split(/[\r\n]+/)
      .filter((line) => line.trim() !== "");
  const values = {
    when: text("when"),
    to: lines("to").flatMap(splitDestinations),
    keep: text("keep"),
    logInterval: text("logInterval"),
    maxAge: text("maxAge"),
    // A private key that was pasted by mistake must not be shown again. Its prefix alone gets the same error.
    recipients: lines("recipients").map((line) => (containsIdentity(line) ? "AGE-SECRET-KEY-1…" : line)),
    isUnencrypted: form.text("unencrypted") !== undefined,
  };
  const version = Number(/^\d{1,15}$/.exec(text("version"))?.[0] ?? 0);
  return { values, version };
}

/** An empty field asks for unencrypted backups only if it was cleared, or together with the checkbox. */
function setsRecipients({ recipients, isUnencrypted }: Values, before: readonly string[]): boolean {
  return recipients.length > 0 || before.length > 0 || isUnencrypted === true;
}

function saveCommands(
  request: PageRequest,
  values: Values,
  before = request.services.backups.recipients,
): [Command, Command] {
  const { recipients, isUnencrypted: _, ...schedule } = values;
  const isRelevant = setsRecipients(values, before);
  const flags = [
    ...flagText("when", schedule.when),
    ...schedule.to.flatMap((to) => flagText("to", to.trim())),
    ...flagText("keep", schedule.keep || keepDefault),
    ...(schedule.logInterval ? flagText("log-interval", schedule.logInterval) : []),
    ...flagText("max-age", schedule.maxAge || "auto"),
    ...recipients.flatMap((recipient) => flagText("recipient", recipient.trim())),
    ...(recipients.length === 0 && isRelevant ? ["--no-encryption"] : []),
  ];
  return [
    keelson(request, `backup schedule set ${flags.join(" ")}`),
    curlJson(request.origin, "PUT", "/backups/schedule", { ...schedule, ...(isRelevant && { recipients }) }),
  ];
}

export const saveSchedule: Action = {
  ...backupsArea,
  path: "/backups/schedule",
  memory: "small",
  async run(request) {
    const { services, call } = request;
    const { values, version } = posted(request);
    const before = services.backups.recipients;
    try {
      if (!setsRecipients(values, before) && services.backups.needsEncryptionChoice)
        throw new BadSchedule(
          "recipients",
          "the data directory is encrypted; enter a public key, or select the checkbox below",
        );
      const recipients = setsRecipients(values, before) ? values.recipients : undefined;
      const { schedule, warnings } = await services.backups.setSchedule(
        { ...values, recipients },
        version,
        call,
      );
      return succeeded(
        "/ui/backups",
        `Backups scheduled: ${schedule.when}, to ${schedule.to.join(", ")}`,
        saveCommands(request, { ...values, ...schedule }, before)[0],
        warnings[0],
      );
    } catch (error) {
      if (error instanceof BadSchedule)
        return { kind: "page", content: formOf(request, values, version, error) };
      if (!isRefusal(error, "recordChanged")) throw error;
      throw new Problem("conflict", "The schedule was changed after this form was opened.", {
        fix: "Reload the form.",
      });
    }
  },
};

export const showScheduleCommand = commandAction(saveSchedule, (request) => {
  const { values, version } = posted(request);
  return formOf(request, values, version);
});

const stopCommand = (request: PageRequest) => keelson(request, "backup schedule off --yes");

export const stopPage: Page = {
  ...backupsArea,
  path: "/backups/stop",
  memory: "small",
  render: (request) => ({
    title: "Stop backups",
    body: (
      <div class="stack">
        <p>This stops scheduled backups and log archiving. Existing backups are retained.</p>
        <Form request={request} action="/backups/stop">
          <div class="actions">
            <Button kind="danger">Stop backups</Button>
            <CancelButton href="/ui/backups" />
          </div>
        </Form>
        <Commands of={[stopCommand(request), curl(request.origin, "/backups/schedule", "-X DELETE")]} />
      </div>
    ),
  }),
};

export const stopSchedule: Action = {
  ...backupsArea,
  path: "/backups/stop",
  memory: "small",
  async run(request) {
    await request.services.backups.removeSchedule(request.call);
    return {
      kind: "done",
      to: "/ui/backups",
      notice: { tone: "warn", text: "Scheduled backups stopped." },
      command: stopCommand(request).text,
    };
  },
};
