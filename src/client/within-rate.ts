/** Waits out rate quotas. It reads only the text of an error, so it works in a member and in a client. */
import { messageOf, type RefusalName, refusals } from "../base/errors";

/** A longer wait is split up, so that a canceled job ends soon. */
const waitMsMax = 1_000;

export function isRefused(error: unknown, name: RefusalName): boolean {
  return messageOf(error).startsWith(refusals[name].text);
}

/** Repeats a request that a rate limit rejects, so that the limit slows the work down instead of failing it halfway. */
export async function withinRate<Result>(request: () => Promise<Result>): Promise<Result> {
  for (;;) {
    try {
      return await request();
    } catch (error) {
      const wait = isRefused(error, "quotaExceeded") && /; retry in (\d+) ms$/.exec(messageOf(error));
      if (!wait) throw error;
      await Bun.sleep(Math.min(Number(wait[1]), waitMsMax));
    }
  }
}
