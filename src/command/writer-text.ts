/** Describes who wrote a revision. */
import { withSubject } from "../base/text/format";

export const writerTexts = {
  "admin-token": "admin token",
  "lease-expiry": "lease expiry",
  rollback: "automatic rollback",
} as const;

interface WriterJson {
  readonly user: string;
  readonly subject?: string | undefined;
  readonly address: string;
  readonly by: string;
}

/** Such as "ada from 10.0.0.7". Without authentication, it is only the address. The caller must escape it. */
export function writerText({ user, subject, address, by }: WriterJson): string {
  const causes: Readonly<Record<string, string>> = writerTexts;
  return [causes[by] ?? withSubject(user, subject), address].filter((part) => part !== "").join(" from ");
}
