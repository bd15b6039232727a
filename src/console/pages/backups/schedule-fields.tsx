/** @jsxImportSource #console */
/** The fields of the backup schedule form, and the parsing of their posted values. */
import { withoutIdentity } from "../../../base/crypto/age/keys";
import { type Rule, rules } from "../../../config/backups/retention";
import { type BadSchedule, scheduleTexts, splitDestinations } from "../../../config/backups/schedule";
import type { BackupSchedule } from "../../../destination/options";
import { Field, SelectField, TextArea, TextField } from "../../components/form";
import type { Form } from "../../form";
import type { Html } from "../../html";

export type Values = BackupSchedule & {
  readonly recipients: readonly string[];
  /** The checkbox that accepts unencrypted backups of encrypted data. */
  readonly isUnencrypted?: boolean;
};

const timings = ["15m", "1h", "6h", "12h", "24h"];
const ruleLabels = { last: "Latest", hourly: "Hourly", daily: "Daily", weekly: "Weekly", monthly: "Monthly" };

/** Includes the current value, which may have been set with the CLI, so that saving the form does not change it. */
function optionsOf(field: "when" | "logInterval" | "maxAge", usual: readonly string[], current = usual[0]!) {
  return [...new Set([...usual, current])].map((value) => ({
    value,
    text: scheduleTexts({ when: "", to: [], [field]: value })[field],
  }));
}

export function ScheduleFields({ values }: { readonly values: Values }): Html {
  const isCustom = !timings.includes(values.when);
  const counts = new Map(
    values.keep.split(",").map((part) => [/[a-z]+/.exec(part)?.[0] ?? "last", /\d+/.exec(part)?.[0]]),
  );
  const lines = (name: "to" | "recipients", label: string, help: string) => (
    <Field label={label} for={name} help={help}>
      <TextArea id={name} name={name} rows={2} value={values[name].join("\n")} />
    </Field>
  );
  return (
    <>
      {lines(
        "to",
        "Destinations",
        "One per line: a directory that all members share, or s3://bucket/prefix. S3 endpoints and credentials come from each member's flags.",
      )}
      <SelectField
        label="Schedule"
        name="timing"
        value={isCustom ? "" : values.when}
        options={[...optionsOf("when", timings), { value: "", text: "Custom" }]}
      />
      <TextField
        label="Custom schedule"
        name="when"
        value={isCustom ? values.when : ""}
        mono
        help="An interval such as “90m”, a keyword such as “weekly”, or a cron expression in UTC such as “30 2 * * *”."
      />
      <fieldset class="choices field">
        <legend>Backups to retain</legend>
        <div class="retention">
          {rules.map((rule) => (
            <TextField
              label={ruleLabels[rule]}
              name={`keep-${rule}`}
              type="number"
              value={counts.get(rule) ?? 0}
              min={0}
            />
          ))}
        </div>
        <p class="help">
          “Daily 7” retains the newest backup of each of the last 7 days. Backups that match no rule are
          deleted after the next backup.
        </p>
      </fieldset>
      <SelectField
        label="Log archive interval"
        name="logInterval"
        value={values.logInterval}
        options={optionsOf("logInterval", ["1s", "10s", "1m", "5m", "15m", "off"], values.logInterval)}
        help="For point-in-time restores. With “Off”, a recovery loses all writes since the last backup."
      />
      <SelectField
        label="Alarm"
        name="maxAge"
        value={values.maxAge}
        options={optionsOf("maxAge", ["auto", "2h", "12h", "48h"], values.maxAge)}
      />
      {lines(
        "recipients",
        "Encrypt to",
        "age public keys (age1…), one per line. A restore requires one of the matching private keys. Leave empty to disable encryption.",
      )}
    </>
  );
}

export function postedValues(form: Form): Values {
  const text = (name: string) => form.text(name) ?? "";
  const lines = (name: string) =>
    text(name)
      .split(/[\r\n]+/)
      .filter((line) => line.trim() !== "");
  const kept = rules.filter((rule) => Number(text(`keep-${rule}`)) !== 0);
  return {
    when: text("timing") || text("when"),
    to: lines("to").flatMap(splitDestinations),
    // An empty string would select the default retention policy.
    keep: kept.map((rule) => `${rule}=${text(`keep-${rule}`)}`).join(",") || "last=0",
    logInterval: text("logInterval"),
    maxAge: text("maxAge"),
    recipients: lines("recipients").map(withoutIdentity),
    isUnencrypted: form.text("unencrypted") !== undefined,
  };
}

/** The name of the form's field that shows this error. */
export function fieldOf({ field }: BadSchedule, form: Form): string {
  if (field === "when") return form.text("timing") ? "timing" : "when";
  const count = (rule: Rule) => Number(form.text(`keep-${rule}`));
  return field === "keep" ? `keep-${rules.reduce((a, b) => (count(b) > count(a) ? b : a))}` : field;
}
