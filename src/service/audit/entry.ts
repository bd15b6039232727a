/** One line of the audit log. The manual describes its fields, and programs rely on them. */
import { type Static, Type } from "@sinclair/typebox";

export const auditKinds = ["change", "login", "refusal"] as const;
export const jobResults = ["started", "failed", "canceled"] as const;
export const auditResults = ["ok", "refused", "unknown", ...jobResults] as const;

export const auditEntryShape = () =>
  Type.Object({
    time: Type.String({ description: "The time in UTC." }),
    member: Type.String({ description: "The member that handled the request." }),
    kind: Type.Union(auditKinds.map((kind) => Type.Literal(kind))),
    as: Type.String({
      description:
        'The type of identity, such as "user", "certificate", "admin token", "member" or "anonymous".',
    }),
    user: Type.String({ description: "The name of that identity." }),
    subject: Type.Optional(Type.String({ description: "Who acted as the user, after single sign-on." })),
    remote: Type.String({ description: "The address of the client, or of its proxy." }),
    action: Type.String({ description: "The operation, such as Auth/UserAdd." }),
    title: Type.Optional(
      Type.String({
        description: "For REST and the console, the operation in words. May change between releases.",
      }),
    ),
    detail: Type.String({ description: "The arguments of the operation." }),
    result: Type.Union(
      auditResults.map((result) => Type.Literal(result)),
      {
        description:
          '"unknown" means that the change may still take effect, for example after a timeout. ' +
          'A job has two entries: "started", and then "ok", "failed" or "canceled".',
      },
    ),
    job: Type.Optional(Type.String({ description: "The ID of the job that this entry belongs to." })),
    error: Type.Optional(Type.String()),
    count: Type.Optional(
      Type.Integer({ description: "In a summary, the number of further events in the last minute." }),
    ),
  });

export type AuditEntry = Static<ReturnType<typeof auditEntryShape>>;
