/** Waits for a condition in the status of a running cluster. */
import type { OverviewJson } from "../../src/rest/operations/overview";
import { until } from "./until";

/** Waits until some member's condition, written as "state: text", contains `part`. */
export async function untilCondition(
  url: string,
  name: string,
  part: string,
  headers: Record<string, string> = {},
  timeoutMs = 10_000,
): Promise<void> {
  let seen: string[] = [];
  const isReported = async (): Promise<boolean> => {
    const response = await fetch(`${url}/api/v1/overview`, { headers });
    const { conditions = [] } = (await response.json()) as {
      conditions?: Record<"name" | "state" | "text", string>[];
    };
    seen = conditions.filter((one) => one.name === name).map(({ state, text }) => `${state}: ${text}`);
    return seen.some((line) => line.includes(part));
  };
  await until(name, isReported, timeoutMs).catch((cause: unknown) => {
    throw new Error(`expected "${part}" in the condition ${name}, but found ${JSON.stringify(seen)}`, {
      cause,
    });
  });
}

/** The reasons of a verdict, without those that a busy machine can cause. */
export function reasonsBesidesSlowness({ reasons, slowness }: OverviewJson["verdict"]): string[] {
  const slow = /latency on|stalls repeatedly|is CPU-bound|round-trip time|^One client|is still verifying/;
  return reasons.filter((reason) => reason !== slowness?.fix && !slow.test(reason));
}
