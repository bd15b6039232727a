/**
 * The pages of the peer port: etcd's `GET /members` and `/version`,
 * and hints for clients that use this port by mistake.
 */
import { hexId, noMember } from "../../base/ids";
import type { HttpServerLike } from "../listener";
import type { MemberPage, PeerPages } from "./options";
import {
  createSingleRequestServer,
  type PageAnswer,
  type PageOutcome,
  type PageRequest,
} from "./single-request";

export class PeerPageServer {
  constructor(
    private readonly pages: () => PeerPages | undefined,
    private readonly mistaken: (what: string, address: string) => void,
  ) {}

  /** The hint for a client that should have used the client port. */
  mistakenText(): string {
    const urls = this.pages()?.clientUrls() ?? [];
    const where = urls.length > 0 ? `; clients are served at ${urls.join(", ")}` : "";
    return `this is the peer port of an etcd-compatible member${where}`;
  }

  /** Builds the response to a page request. Used for both HTTP/1.1 and HTTP/2. */
  answer(method: string, path: string): PageAnswer {
    if (path !== "/members" && path !== "/version") {
      if (path.startsWith("/v3")) return text(404, `404 page not found: ${this.mistakenText()}`);
      if (isEtcdPath(path)) return text(404, "404 page not found: etcd and Keelson members cannot be mixed");
      return text(404, "404 page not found");
    }
    if (method !== "GET") return text(405, "Method Not Allowed", [["allow", "GET"]]);
    const pages = this.pages();
    if (path === "/version" && pages !== undefined) return jsonAnswer(JSON.stringify(pages.versions()), []);
    const members = pages?.members();
    if (pages === undefined || members === undefined) return text(503, "the member is starting");
    return jsonAnswer(membersJson(members), [
      ["x-etcd-cluster-id", hexId(pages.clusterId)],
      ["keelson-member", hexId(pages.memberId ?? noMember)],
      ["keelson-log-end", pages.logEnd?.() ?? ""],
      ...(pages.isOutdated?.() === true ? [["keelson-outdated", "true"] as const] : []),
      ...(pages.hasMasterKey === true ? [["keelson-has-master-key", "true"] as const] : []),
    ]);
  }

  /**
   * Creates the HTTP/1.1 server. `routes` has the handlers of the paths that peers use. A handler returns undefined if it
   * has taken over the socket.
   */
  http1(routes: ReadonlyMap<string, (request: PageRequest) => PageOutcome>): HttpServerLike {
    return createSingleRequestServer({
      answer: (request) => {
        const { method, path, address } = request;
        const route = routes.get(path);
        if (route !== undefined) return route(request);
        if (path.startsWith("/v3")) this.mistaken("a JSON client connected to the peer port", address);
        else if (isEtcdPath(path))
          this.mistaken("an etcd member connected; etcd and Keelson members cannot be mixed", address);
        return this.answer(method, path);
      },
      malformed: (address) => this.mistaken("neither HTTP/2 nor HTTP/1.1", address),
    });
  }
}

/** Whether members of etcd use this path among themselves. */
function isEtcdPath(path: string): boolean {
  return path === "/raft" || path.startsWith("/raft/");
}

/**
 * Formats the member list as etcd does, without empty fields. The JSON is built by hand, because JSON.stringify cannot
 * write 64-bit ids.
 */
function membersJson(members: readonly MemberPage[]): string {
  const shown = members.map(({ id, peerUrls, isLearner, name, clientUrls }) => {
    const fields = [`"id":${id}`, `"peerURLs":${JSON.stringify(peerUrls)}`];
    if (isLearner) fields.push(`"isLearner":true`);
    if (name !== "") fields.push(`"name":${JSON.stringify(name)}`);
    if (clientUrls.length > 0) fields.push(`"clientURLs":${JSON.stringify(clientUrls)}`);
    return `{${fields.join(",")}}`;
  });
  return `[${shown.join(",")}]\n`;
}

function text(status: number, line: string, more: PageAnswer["headers"] = []): PageAnswer {
  return {
    status,
    headers: [["content-type", "text/plain; charset=utf-8"], ["x-content-type-options", "nosniff"], ...more],
    body: Buffer.from(`${line}\n`),
  };
}

function jsonAnswer(body: string, more: PageAnswer["headers"]): PageAnswer {
  return { status: 200, headers: [["content-type", "application/json"], ...more], body: Buffer.from(body) };
}
