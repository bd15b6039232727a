/** The operation behind `keelson apply`. */
import { type Static, Type } from "@sinclair/typebox";
import { BadSchedule } from "../../config/backups/schedule";
import { BadSetup, Field, jsonSource } from "../../service/setup/field";
import { ChangeShape, ObjectShape } from "../../service/setup/section";
import { readSetup, SetupShape } from "../../service/setup/setup";
import { json } from "../../api/http/answer";
import { Problem } from "../../api/http/problem";
import { jsonAnswer, operation } from "../operation";
import * as field from "../fields";
import { named } from "../schemas";

const RequestShape = named("ApplyRequest", {
  setup: SetupShape,
  dryRun: field.optionalBoolean("Report the changes without applying them."),
  prune: field.optionalBoolean(
    "Delete objects that are not listed in their section of the setup. Omitted sections are not " +
      "affected, and root is never deleted.",
  ),
});
const ResultShape = named("ApplyResult", {
  dryRun: Type.Boolean(),
  changes: Type.Array(ChangeShape),
  unlisted: Type.Array(ObjectShape, { description: "The objects that `prune` would delete." }),
  warnings: Type.Optional(
    Type.Array(Type.String(), {
      description:
        "Warnings about missing backup flags. A dry run also lists the objects that a rollout with `--apply-file` would delete.",
    }),
  ),
});
export type ApplyJson = Static<typeof ResultShape>;

export const applySetup = operation({
  id: "applySetup",
  method: "POST",
  path: "/apply",
  memory: "large",
  summary: "Apply a declarative setup",
  description:
    "Updates users, roles, protected prefixes, quotas, the backup schedule and authentication to match the setup. " +
    "The changes are applied atomically, and the request is idempotent.",
  rules: { permission: "root", learner: "refuse" },
  write: "local",
  body: { kind: "json", schema: RequestShape },
  answers: { 200: jsonAnswer("The applied changes, or the planned changes of a dry run.", ResultShape) },
  problems: ["conflict"],
  examples: [
    {
      summary: "Preview a role",
      target: "/apply",
      body: {
        setup: { roles: [{ name: "web", permissions: [{ prefix: "web/", access: "read" }] }] },
        dryRun: true,
      },
    },
  ],
  async handle(request, { setup, backups }) {
    const { dryRun = false, prune = false } = request.body;
    try {
      const wanted = readSetup(new Field(jsonSource, request.body.setup, "setup"), undefined);
      const probe = backups.probe.bind(backups);
      const { warnings, ...outcome } = await setup.apply(wanted, { dryRun, prune, probe }, request.call());
      warnings.push(...(await backups.emptyStartWarnings(wanted.backup?.to ?? [])));
      return json(200, { dryRun, ...outcome, ...(warnings.length > 0 && { warnings }) });
    } catch (error) {
      if (error instanceof BadSchedule) throw new Problem("bad-body", `backup.${error.message}.`);
      throw error instanceof BadSetup ? new Problem("bad-body", `${error.message}.`) : error;
    }
  },
});
