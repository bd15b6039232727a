/** Describes the changes of an apply in words, for the terminal, the log and the audit log. */
import type { Change, Detail, SetupObject } from "./section";

export function objectText({ kind, name }: SetupObject): string {
  const words = kind.replaceAll(/[A-Z]/g, (letter) => ` ${letter.toLowerCase()}`);
  return name === undefined ? words : `${words} ${JSON.stringify(name)}`;
}

/** Starts with +, - or ~. */
export function detailText({ field, before, after }: Detail): string {
  if (before === undefined) return after === undefined ? `~ ${field}` : `+ ${field}: ${after}`;
  return after === undefined ? `- ${field}: ${before}` : `~ ${field}: ${before} -> ${after}`;
}

export function changeText(change: Change): string {
  const details = change.details.length === 0 ? "" : ` (${change.details.map(detailText).join("; ")})`;
  return `${change.action} ${objectText(change)}${details}`;
}

/** Spreads the details over as many texts as needed. Only a text with a single detail can exceed `charactersMax`. */
export function changeTexts(change: Change, charactersMax: number): string[] {
  const parts: Detail[][] = [[]];
  for (const detail of change.details) {
    const last = parts.at(-1)!;
    const fits = changeText({ ...change, details: [...last, detail] }).length <= charactersMax;
    if (fits || last.length === 0) last.push(detail);
    else parts.push([detail]);
  }
  return parts.map((details) => changeText({ ...change, details }));
}
