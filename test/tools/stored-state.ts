/** Reads the condition `stored-state` of all members from the status. */
import { until } from "./until";

type Reported = Readonly<Record<"name" | "memberName" | "state" | "text", string>>;

export async function storedStates(url: string): Promise<Reported[]> {
  const { conditions = [] } = (await (await fetch(`${url}/api/v1/overview`)).json()) as {
    conditions?: Reported[];
  };
  return conditions.filter(({ name }) => name === "stored-state");
}

export function untilStoredStateVerified(url: string, members: number): Promise<void> {
  return until("all members have verified their stored state", async () => {
    await Bun.sleep(100);
    const conditions = await storedStates(url);
    if (conditions.some(({ state }) => state === "failed")) throw new Error(JSON.stringify(conditions));
    return conditions.filter(({ state }) => state === "verified").length === members;
  });
}
