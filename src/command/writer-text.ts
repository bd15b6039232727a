/** Describes who wrote a revision. */
import { withSubject } from "../base/text/format";
import type { WriterJson } from "../rest/operations/history";

export const writerTexts = {
  "admin-token": "admin token",
  "lease-expiry": "lease expiry",
  rollback: "automatic rollback",
} as const;

/** Such as "ada from 10.0.0.7". Without authentication, it is only the address. The caller must escape it. */
export function writerText({ user, subject, address, by }: WriterJson): string {
  const causes: Readonly<Record<string, string>> = writerTexts;
  return [causes[by] ?? withSubject(user, subject), address].filter((part) => part !== "").join(" from ");
}
