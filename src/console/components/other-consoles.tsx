/** @jsxImportSource #console */
/** Links to the consoles of the other members. */
import { isLoopbackUrl } from "../../base/net/loopback";
import type { ClusterView } from "../../service/status/cluster-status";
import { isFresh } from "../../service/status/member-state";
import type { Html } from "../html";
import type { StoreAccess } from "../page";
import { nameOf } from "../words";

/** Completes a sentence such as "Open this page on ...". `path` is the page to open on the other member. */
export function OtherConsoles({
  request,
  view: { members, self },
  path,
}: {
  readonly request: StoreAccess;
  readonly view: Pick<ClusterView, "members" | "self">;
  readonly path: string;
}): Html {
  // If HTTP has separate listeners, the advertised client URLs serve only gRPC.
  const others = request.services.status.hasHttpListeners ? [] : members;
  const links = others.flatMap((member) => {
    const url = member.clientUrls.find(
      (one) => /^https?:\/\//.test(one) && (!isLoopbackUrl(one) || member.peerUrls.every(isLoopbackUrl)),
    );
    const isUsable = url !== undefined && member.id !== self && !member.learner && isFresh(member);
    return isUsable ? [<a href={url + path}>{nameOf(member)}</a>] : [];
  });
  if (links.length === 0) return <>another member</>;
  return <>{links.map((link, at) => [at > 0 && (at === links.length - 1 ? " or " : ", "), link])}</>;
}
