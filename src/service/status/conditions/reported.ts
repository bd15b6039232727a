/** The wire format of the conditions that members send to each other. */
import { type Static, Type } from "@sinclair/typebox";
import type { Condition } from "../../../base/domain/condition";
import { oneOf } from "../../../member/requests/peer-json";

const texts = { text: Type.String(), remedy: Type.Optional(Type.String()) };
export const SentConditionShape = Type.Object({
  name: Type.String(),
  state: oneOf("verified", "failed", "not-checked"),
  ...texts,
  reason: Type.Optional(Type.String()),
  ageMs: Type.Optional(Type.Number()),
  isOverdue: Type.Optional(Type.Boolean()),
  isAdvisory: Type.Optional(Type.Boolean()),
  forRoot: Type.Optional(Type.Object({ ...texts, keyIds: Type.Optional(Type.Array(Type.String())) })),
});
type SentCondition = Static<typeof SentConditionShape>;

export function sentCondition({ overdue, advisory, ...rest }: Condition): SentCondition {
  return { ...rest, ...(overdue && { isOverdue: true }), ...(advisory && { isAdvisory: true }) };
}

/** Fields of newer releases are dropped, as they may be secret. */
export function receivedConditions({ conditions }: { conditions: SentCondition[] }): Condition[] {
  return conditions.map(({ name, state, text, remedy, reason, ageMs, isOverdue, isAdvisory, forRoot }) => ({
    name,
    state,
    text,
    ...(remedy !== undefined && { remedy }),
    ...(reason !== undefined && { reason }),
    ...(ageMs !== undefined && { ageMs }),
    ...(isOverdue && { overdue: true }),
    ...(isAdvisory && { advisory: true }),
    ...(forRoot && { forRoot }),
  }));
}
