/** @jsxImportSource #console */
/** The result of an undelete, and the list of remarks on keys that it shares with the preview. */
import { fromBinaryString } from "../../../base/bytes";
import { plural } from "../../../base/text/format";
import type { Preview } from "../../../service/restore/preview";
import type { PlanReport, UndeleteResult } from "../../../service/undelete/report";
import type { Target } from "../../../service/undelete/target";
import { NoticeBox } from "../../components/boxes";
import { LinkButton } from "../../components/button";
import { Bytes } from "../../components/values";
import type { Html } from "../../html";
import { keyHref, linkedBytesMax, prefixHref, withParameters } from "../keys/list-url";
import { previewHref } from "./common";
import { targetOf } from "./deletion-search";
import { KeyList } from "./effects";

/** Bounds the time to render a page. */
const remarksMax = 100;

export function bytesOfKey({ key, key64 }: PlanReport["create"][number]): Uint8Array {
  return key === undefined ? Buffer.from(key64!, "base64url") : Buffer.from(key);
}

export function RemarkList({
  of,
  count,
}: {
  readonly of: PlanReport["skipped"];
  readonly count: number;
}): Html {
  return (
    <KeyList
      count={count}
      first={of.slice(0, remarksMax).map((remark) => (
        <>
          <Bytes of={bytesOfKey(remark)} />
          {`: ${remark.text}`}
        </>
      ))}
    />
  );
}

/** The keys of a namespace share no prefix, so the button for a namespace links to a search. */
export function KeysButton({ of: { kind, name, apiPrefix = "/" } }: { readonly of: Target }): Html {
  if (name.length > linkedBytesMax) return <></>;
  const href =
    kind === "namespace"
      ? withParameters(prefixHref(fromBinaryString(apiPrefix)), { find: `/${name}/` })
      : (kind === "key" ? keyHref : prefixHref)(fromBinaryString(name));
  return (
    <LinkButton href={href} kind="primary" icon="arrow-right">
      {kind === "key" ? "Show the key" : "Show the keys"}
    </LinkButton>
  );
}

export function Undeleted({
  preview,
  result,
}: {
  readonly preview: Preview;
  readonly result: UndeleteResult;
}): Html {
  const { created, existing, leftOut, skipped, firstSkipped, conflicts, firstConflicts } = result;
  return (
    <>
      <NoticeBox
        tone={skipped + conflicts > 0 ? "warn" : "ok"}
        title={`${plural(created, "key")} recreated`}
        role="status"
      >
        {existing > 0 && <p>{`Already present: ${plural(existing, "key")}.`}</p>}
        {leftOut > 0 && (
          <p>{`Left out: ${plural(leftOut, "key")}, such as pods that a controller recreates.`}</p>
        )}
        {skipped > 0 && (
          <>
            <p>{`Skipped ${plural(skipped, "key")}:`}</p>
            <RemarkList of={firstSkipped} count={skipped} />
          </>
        )}
        {conflicts > 0 && (
          <>
            <p>{`Kept ${plural(conflicts, "key")} that another client created meanwhile:`}</p>
            <KeyList
              count={conflicts}
              first={firstConflicts.map((key) => (
                <Bytes of={Buffer.from(key)} />
              ))}
            />
          </>
        )}
      </NoticeBox>
      <div class="actions">
        <KeysButton of={targetOf(preview)} />
        <LinkButton href={previewHref(preview)} icon="git-compare">
          Preview again
        </LinkButton>
      </div>
    </>
  );
}
