/** @jsxImportSource #console */
/** Builds links to the page that edits a quota. */
import { fromBinaryString, toBinaryString } from "../../../base/bytes";
import { type QuotaTarget, targetText } from "../../../base/domain/quota";
import type { Slowness } from "../../../service/status/slowness";
import { LinkButton } from "../../components/button";
import type { Html } from "../../html";
import { address } from "../../query";
import { parameter } from "../keys/list-url";

export const quotasPath = "/ui/space/quotas";

export function quotaHref(target?: QuotaTarget, more = {}): string {
  const named =
    target?.kind === "prefix" ? parameter("prefix", fromBinaryString(target.name)) : { user: target?.name };
  return address("/ui/space/quota", { ...named, ...more });
}

/**
 * Offers to limit the client that the verdict names. For a user it suggests half of the present request rate. For a
 * prefix it suggests none, because that would also throttle the other clients of the prefix.
 */
export function LimitSuspect({ of: { suspect } }: { readonly of: Slowness }): Html {
  if (suspect === undefined) return <></>;
  const { user, prefix, requestsPerSecond } = suspect;
  const targets: QuotaTarget[] = [];
  if (user !== undefined) targets.push({ kind: "user", name: user });
  if (prefix !== undefined) targets.push({ kind: "prefix", name: toBinaryString(Buffer.from(prefix)) });
  const rate = Math.max(1, Math.floor(requestsPerSecond / 2));
  return (
    <p class="row limit-suspect">
      {targets.map((target) => (
        <LinkButton
          href={quotaHref(target, target.kind === "user" ? { rate } : {})}
        >{`Limit ${targetText(target)}`}</LinkButton>
      ))}
    </p>
  );
}
