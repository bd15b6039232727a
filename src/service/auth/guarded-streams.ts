/** Ends long responses, such as snapshots and streamed ranges, when their caller's login ends. */
import type { BoundMethod, BoundMethods } from "../../api/methods";
import { refuse } from "../../base/errors";
import type { Member } from "../../member/member";
import { checkRoot } from "./permissions";

/**
 * Wraps the streams that check permissions only when they start. Watches, keep-alives and election observers repeat
 * their checks themselves.
 */
export function withGuardedStreams(methods: BoundMethods, member: Pick<Member, "state">): BoundMethods {
  return new Map([...methods].map(([path, bound]) => [path, guarded(bound, member)]));
}

function guarded(bound: BoundMethod, member: Pick<Member, "state">): BoundMethod {
  const { permission } = bound.method;
  if (bound.kind !== "stream" || (permission !== "root" && permission !== "read")) return bound;
  return {
    method: bound.method,
    kind: "stream",
    handle(stream, call) {
      // Keep the first caller: a token that merely expires must not interrupt a download.
      const { caller } = call;
      if (caller.authRevision === undefined) return bound.handle(stream, call);
      const send: typeof stream.send = (message) => {
        if (caller.hasBadToken === true) throw refuse("invalidAuthToken");
        if (permission === "root") checkRoot(member, { caller });
        return stream.send(message);
      };
      return bound.handle({ requests: stream.requests, send, drained: () => stream.drained() }, call);
    },
  };
}
