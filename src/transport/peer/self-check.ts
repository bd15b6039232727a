/** Checks whether a peer URL reaches this process. A member's registered URL may now point to another machine. */
import type { Duplex } from "node:stream";
import type { ClientReceiver } from "../../client/http2/client-stream";
import { NodeSocket } from "../http2/node-socket";
import { Http2ClientSession } from "../../client/http2/client-session";
import type { PeerContext } from "./context";
import { dial, targetOf } from "./dial";
import { filePath, helloHeaders, readId } from "./handshake";

/** Resolves with the cause if a rejected certificate keeps the check from finding out. */
export function leadsHere(context: PeerContext, url: string): Promise<boolean | { tlsProblem: string }> {
  const { options, identity, budget, dialTimeoutMs } = context;
  const target = targetOf(url);
  if (typeof target === "string") return Promise.resolve(false);
  return new Promise((resolve) => {
    const connected = (socket: Duplex): void => {
      let isHere = false;
      let isLate = false;
      const session = new Http2ClientSession(new NodeSocket(socket), {
        budget,
        authority: target.authority,
        closed() {
          cancelTimer();
          const isRejected = target.isSecure && !session.heard && !isLate;
          const tlsProblem = 'closed after the TLS handshake; see "rejected connection on peer endpoint"';
          resolve(isRejected ? { tlsProblem } : isHere);
        },
      });
      const end = (): void => session.destroy("answered");
      const cancelTimer = options.clock.after(dialTimeoutMs, () => {
        isLate = true;
        end();
      });
      const receiver: ClientReceiver = {
        // The server refuses this request, because we send it with our own member id. That does not matter: the
        // response headers still identify the process that answered.
        onHeaders(_status, headers) {
          const [from, incarnation] = ["keelson-from", "keelson-incarnation"].map((name) =>
            headers.get(name),
          );
          isHere = readId(from) === identity.memberId && readId(incarnation) === identity.incarnation;
        },
        onData() {},
        onEnd: end,
        onAbandoned: end,
        onWritable() {},
      };
      session.start();
      session.request("GET", filePath, helloHeaders(identity, identity.memberId), false, receiver);
    };
    dial(target, dialTimeoutMs, options, connected, (reason, kind) =>
      resolve(kind === "certificate" && { tlsProblem: reason }),
    );
  });
}
