/** Compares the members' cluster secrets regularly, and reports the result as a condition. */
import { type Condition, notChecked } from "../../../base/domain/condition";
import { hexId } from "../../../base/ids";
import type { MemberWith } from "../../../member/member";
import { judgeRotation, rotationName } from "./judge";
import { learnedOrder, orderAfter } from "./order";
import { type SecretReport, secretReportMethod, type SeenClient } from "./report";

const idleIntervalMs = 5_000;
const intervalMs = 1_000;
/** Poll quickly at startup, to learn which secret is newer before the other members restart too. */
const startIntervalMs = 200;

export interface OwnSecrets {
  readonly ids: string[];
  readonly savedOrder: readonly string[];
  saveOrder(order: readonly string[]): void;
  clients(): SeenClient[] | undefined;
}

/** Resolves when the member stops. */
export async function followRotation(
  member: MemberWith<"cluster" | "conditions">,
  own: OwnSecrets,
): Promise<void> {
  const startMs = member.monotonicMs();
  let order = orderAfter(own.savedOrder, own.ids);
  if (order.join() !== own.savedOrder.join()) own.saveOrder(order);
  const report = (): SecretReport => {
    const clients = own.clients();
    return { secrets: own.ids, order, uptimeMs: member.monotonicMs() - startMs, ...(clients && { clients }) };
  };
  member.calls.answer(secretReportMethod, report);
  let condition: Condition | undefined = notChecked(rotationName, "The secrets have not been compared yet.");
  let atMs = 0;
  member.conditions.add(() =>
    condition?.state === "verified" ? { ...condition, ageMs: member.monotonicMs() - atMs } : condition,
  );
  while (!member.stopping) {
    const answers = await member.calls.callAll(secretReportMethod, undefined, report);
    atMs = member.monotonicMs();
    const others = answers.flatMap(({ id, response }) => (id === member.id ? [] : (response ?? [])));
    const learned = learnedOrder(report(), others);
    if (learned.join() !== order.join()) {
      own.saveOrder((order = learned));
      continue;
    }
    const judged = judgeRotation(
      answers.map(({ id, name, response }) => ({ name: name || hexId(id), response })),
    );
    // Only one member reports the rotation, to avoid near-duplicate messages in the status.
    const rotating = answers.filter(({ response }) => (response?.secrets.length ?? 0) > 1);
    const isReporter =
      own.ids.length > 1 ? rotating.every(({ id }) => id >= member.id) : rotating.length === 0;
    const isLearning = order.length === 0 && atMs - startMs < idleIntervalMs;
    // After a skipped step, the reporter may be unable to reach the members that would show it.
    const isFailure = judged.state === "failed" && judged.advisory !== true;
    if (!isLearning) condition = isReporter || isFailure ? judged : undefined;
    await member.pause(
      isLearning ? startIntervalMs : judged.state === "verified" ? idleIntervalMs : intervalMs,
    );
  }
}
