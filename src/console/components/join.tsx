/** @jsxImportSource #console */
/** The commands with which new members join by themselves. */
import type { ClusterView } from "../../service/status/cluster-status";
import type { Html } from "../html";
import { certificateAdvice, joinLogin, modelOf } from "../member-flags";
import type { PageRequest } from "../page";
import { isLocalUrl, joinCommand, localPeerUrl, modelUrlsOf, type NewMemberAddress } from "../words";
import { NoticeBox } from "./boxes";
import { Commands } from "./values";

export function JoinCommands({
  view,
  request,
  names,
  memberAddress,
}: {
  readonly view: ClusterView;
  readonly request: PageRequest;
  readonly names: readonly string[];
  readonly memberAddress?: NewMemberAddress | undefined;
}): Html {
  const ownUrl = modelUrlsOf(view, request.origin).clientUrl;
  const local =
    view.members.map(localPeerUrl).find((url) => url !== undefined) ??
    (isLocalUrl(ownUrl) ? ownUrl : undefined);
  const isElsewhere = memberAddress === undefined || !isLocalUrl(memberAddress.peerUrl);
  const model = modelOf(view, request);
  const root = request.may.root ? request.services.rights.user("root", request.call) : undefined;
  const login = request.needsUser ? joinLogin(model, root?.hasPassword ?? true) : undefined;
  const advice = `${certificateAdvice(model)} ${login?.needs ?? ""}`.trim();
  return (
    <>
      {local !== undefined && isElsewhere && (
        <NoticeBox tone="muted" title={`Other machines cannot join yet: ${local} is a loopback address`}>
          <p>
            First restart each member with its machine's address in{" "}
            <code class="nowrap">--listen-client-urls</code> and{" "}
            <code class="nowrap">--listen-peer-urls</code>, and in the advertised URLs if they are set.{" "}
            <a href="/ui/help/members#clusters-without-managed-mode">Learn more</a>.
            {view.members.length === 1 && (
              <>
                {" "}
                To try a cluster on one machine, run <code class="nowrap">keelson demo</code>.
              </>
            )}
          </p>
        </NoticeBox>
      )}
      <Commands
        title={advice}
        of={names.map((name) => ({
          tool: names.length > 1 ? name : "keelson",
          text:
            joinCommand(view, name, request.origin, model, memberAddress) +
            (login === undefined ? "" : ` \\\n  ${login.flags}`),
        }))}
      />
    </>
  );
}
