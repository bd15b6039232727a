/** The section `quotas`: the limits of prefixes and users. */
import { type Static, Type } from "@sinclair/typebox";
import { fromBinaryString, toBinaryString } from "../../../base/bytes";
import type { QuotaLimits, QuotaTarget } from "../../../base/domain/quota";
import { quotasMax } from "../../../state/database/named-records";
import { quotaKind, recordNameOf } from "../../../state/quotas/quota-records";
import type { StateMachine } from "../../../state/state-machine";
import { BadQuota, limitEntries, quotaFields, readLimits } from "../../quotas/quota-input";
import { quotaInputProperties } from "../../quotas/quota-shape";
import type { Field } from "../field";
import { closedObject, type Detail, section, type SetupObject } from "../section";

const QuotaShape = closedObject("SetupQuota", {
  prefix: Type.Optional(Type.String()),
  user: Type.Optional(Type.String()),
  ...quotaInputProperties,
});
type Quota = Static<typeof QuotaShape>;

const fieldNames = ["prefix", "user", ...quotaFields] as const;

export function targetOf({ prefix = "", user }: Quota): QuotaTarget {
  return user === undefined
    ? { kind: "prefix", name: toBinaryString(Buffer.from(prefix)) }
    : { kind: "user", name: user };
}

export function objectOfQuota({ kind, name }: QuotaTarget): Required<SetupObject> {
  return kind === "user"
    ? { kind: "userQuota", name }
    : { kind: "prefixQuota", name: Buffer.from(fromBinaryString(name)).toString() };
}

export function limitsOf(quota: Quota): QuotaLimits {
  const { prefix: _prefix, user: _user, ...input } = quota;
  return readLimits(targetOf(quota), input);
}

export function listedQuotas(wanted: readonly Quota[]): Required<SetupObject>[] {
  return wanted.map((quota) => objectOfQuota(targetOf(quota)));
}

export function storedQuotas(state: Pick<StateMachine, "quotas">): Required<SetupObject>[] {
  return Array.from(state.quotas.all(), ({ target }) => objectOfQuota(target));
}

function readQuota(item: Field): Quota {
  const fields = item.fields(fieldNames);
  const { prefix, user, warnOnly, ...amounts } = fields;
  if (prefix && user) user.refuse('a quota cannot have both "prefix" and "user"; define two quotas');
  const named = user
    ? { user: user.name() }
    : { prefix: (prefix ?? item.refuse('add "prefix" or "user"')).text() };
  const texts = Object.fromEntries(Object.entries(amounts).map(([name, field]) => [name, field.text()]));
  try {
    return { ...named, ...readLimits(targetOf(named), { ...texts, warnOnly: warnOnly?.boolean() }) };
  } catch (error) {
    if (!(error instanceof BadQuota)) throw error;
    const name = fieldNames.find((one) => one === error.field);
    return ((name && fields[name]) ?? item).refuse(error.problem);
  }
}

function differences(from: QuotaLimits, to: QuotaLimits): Detail[] {
  const [had, has] = [new Map(limitEntries(from)), new Map(limitEntries(to))];
  return quotaFields.flatMap((field) => {
    const [before, after] = [had.get(field), has.get(field)];
    return before === after ? [] : { field, ...(before && { before }), ...(after && { after }) };
  });
}

export const quotas = section({
  shape: Type.Array(QuotaShape),
  read: (list) => list.distinct(quotasMax, readQuota, (quota) => recordNameOf(targetOf(quota))),
  plan(wanted, plan) {
    const present = plan.member.state.quotas;
    const listed = new Set(wanted.map((quota) => recordNameOf(targetOf(quota))));
    // Delete first, so that the new quotas do not exceed the maximum number of quotas.
    for (const { target } of present.all()) {
      const name = recordNameOf(target);
      if (!listed.has(name) && plan.prune(objectOfQuota(target))) plan.record(quotaKind, name, undefined);
    }
    for (const quota of wanted) {
      const target = targetOf(quota);
      const [before, limits] = [present.get(target)?.limits, limitsOf(quota)];
      if (plan.put(objectOfQuota(target), before !== undefined, differences(before ?? {}, limits)))
        plan.record(quotaKind, recordNameOf(target), limits);
    }
  },
});
