/** Checks whether a peer URL reaches this process. A member's registered URL may now point to another machine. */
import type { ClientReceiver } from "../http2/client-stream";
import { Http2ClientSession } from "../http2/client-session";
import type { PeerContext } from "./context";
import { dial, targetOf } from "./dial";
import { filePath, helloHeaders, readId } from "./handshake";

export function leadsHere(context: PeerContext, url: string): Promise<boolean> {
  const { options, identity, budget, dialTimeoutMs } = context;
  const target = targetOf(url);
  if (typeof target === "string") return Promise.resolve(false);
  return new Promise((resolve) => {
    const connected = (socket: ConstructorParameters<typeof Http2ClientSession>[0]): void => {
      let isHere = false;
      const session = new Http2ClientSession(socket, {
        budget,
        authority: target.authority,
        closed() {
          cancelTimer();
          resolve(isHere);
        },
        pinged() {},
      });
      const end = (): void => session.destroy("answered");
      const cancelTimer = options.clock.after(dialTimeoutMs, end);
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
        onRoom() {},
      };
      session.start();
      session.request("GET", filePath, helloHeaders(identity, identity.memberId), false, receiver);
    };
    dial(target, dialTimeoutMs, options, connected, () => resolve(false));
  });
}
