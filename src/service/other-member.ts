/** Turns a failed call to another member into an error for the client. */
import { GrpcCode, StoreError } from "../base/errors";
import { PeerCallError } from "../member/requests/peer-calls";

/** Awaits a call to another member. Converts a `PeerCallError` into the client error Unavailable. */
export async function answerOf<Answer>(call: Promise<Answer>): Promise<Answer> {
  try {
    return await call;
  } catch (error) {
    if (!(error instanceof PeerCallError)) throw error;
    throw new StoreError(GrpcCode.unavailable, error.message, !error.sent);
  }
}
