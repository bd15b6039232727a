/** @jsxImportSource #console */
/** Adapts service messages, which are written for the CLI, for display on the restore pages. */
import { StoreError } from "../../../base/errors";
import { NoticeBox } from "../../components/boxes";
import type { Html } from "../../html";
import { sentenceOf } from "./common";

/** Maps each CLI flag to the label of the equivalent form field. */
export type FlagLabels = Readonly<Record<string, string>>;

const pointLabels: FlagLabels = {
  "--to-revision": "Restore to",
  "--backup": "Backup",
  "--series": "Series",
  "--identity": "Identity",
};

/** Replaces CLI flags in a message with the labels of the equivalent form fields. Server flags are left unchanged. */
export function inFormTerms(message: string, labels = pointLabels): string {
  return message
    .replace(" (--keys-only)", "")
    .replace(
      /keelson restore --to-(?:revision (\d+)|time TIME) --prefix PREFIX/,
      (_, revision?: string) =>
        `restoring a prefix to ${revision === undefined ? "a point in time" : `revision ${revision}`}`,
    )
    .replace(/(?<= )(--[\w-]+)(?: ([\w/-]*\d[\w/-]*|[a-f]{8}\b))?/g, (whole, flag: string, value?: string) =>
      labels[flag] === undefined
        ? whole
        : `${value === undefined ? "" : `${value} in `}the field "${labels[flag]}"`,
    );
}

/** For `catch`: throws the error again, with its message translated. */
export const rethrownWith =
  (translate: (message: string) => string) =>
  (error: unknown): never => {
    if (!(error instanceof StoreError) || translate(error.message) === error.message) throw error;
    throw new StoreError(error.code, translate(error.message), error.definite);
  };

/** The first clause of each warning becomes its title. */
export function PreviewWarnings({ of = [] }: { readonly of: readonly string[] | undefined }): Html {
  return (
    <>
      {of.map((warning) => {
        const [, problem, rest] = /^(.*?)(?:(?:[;.]|, so) (.*))?$/s.exec(warning)!;
        return (
          <NoticeBox tone="warn" title={sentenceOf(problem!).slice(0, -1)}>
            {rest !== undefined && <p>{sentenceOf(rest)}</p>}
          </NoticeBox>
        );
      })}
    </>
  );
}
