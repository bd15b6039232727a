/** The name and color that distinguish one cluster from another, such as production from staging. */

/** Green, amber and red are left out, because they indicate health. */
export const labelColors = ["blue", "cyan", "purple", "magenta", "gray"] as const;
export type LabelColor = (typeof labelColors)[number];

export interface ClusterLabel {
  readonly name: string;
  readonly color: LabelColor;
}

export const labelNameLengthMax = 32;

/** Completes "the name …" in an error message. Undefined if the name is valid. */
export function faultOfLabelName(name: string): string | undefined {
  if (name.trim() === "") return "must not be empty";
  if (name !== name.trim()) return "must not start or end with a space";
  if (Array.from(name).length > labelNameLengthMax)
    return `must be at most ${labelNameLengthMax} characters long`;
  return /[\p{C}\p{Zl}\p{Zp}]/u.test(name) ? "must not contain control or invisible characters" : undefined;
}
