/** Validates quotas as users give them, in a command, a REST request, a form or a setup file. */
import { GrpcCode, StoreError } from "../../base/errors";
import { limitNames, type QuotaLimits, type QuotaTarget } from "../../base/domain/quota";
import { formatSize, parseSizeBytes, sizeHint } from "../../base/text/size";

export const quotaFields = [...limitNames, "weight", "warnOnly"] as const;
export type QuotaField = (typeof quotaFields)[number];

/**
 * Each field is a number or a numeric string, and sizes may have units. `null` and "none" remove a limit. An absent
 * field leaves the limit unchanged.
 */
export type QuotaInput = { readonly [Field in QuotaField]?: unknown };

/** Any name of this length fits into the name of a record. */
const nameBytesMax = 500;
const weightMin = 0.01;
const weightMax = 100;

/**
 * An invalid quota. `field` is "prefix", "user", a {@link QuotaField} or an unknown field. `problem` is the rest of a
 * sentence that starts with the field's name, such as "must not be empty".
 */
export class BadQuota extends StoreError {
  constructor(
    readonly field: string,
    readonly problem: string,
  ) {
    super(GrpcCode.invalidArgument, `invalid quota: ${field} ${problem}`);
  }
}

/** @throws {BadQuota} */
export function checkTarget({ kind, name }: QuotaTarget): void {
  if (name === "") throw new BadQuota(kind, "must not be empty");
  if (!name.isWellFormed()) throw new BadQuota(kind, "must be valid Unicode");
  if ((kind === "prefix" ? name.length : Buffer.byteLength(name)) > nameBytesMax)
    throw new BadQuota(kind, `must not be longer than ${nameBytesMax} bytes`);
}

/** Returns `base` with the changes of `input`. Equal limits give equal JSON. @throws {BadQuota} */
export function readLimits(target: QuotaTarget, input: QuotaInput, base: QuotaLimits = {}): QuotaLimits {
  checkTarget(target);
  const unknown = Object.keys(input).find((field) => !quotaFields.some((known) => known === field));
  if (unknown !== undefined)
    throw new BadQuota(
      JSON.stringify(unknown.slice(0, 50)),
      `is not a valid field; expected one of ${quotaFields.join(", ")}`,
    );
  const limits = readAmounts(target, input, base);
  if (Object.keys(limits).length === 0)
    throw new BadQuota(
      target.kind,
      "requires at least one limit or a weight; to remove all limits, remove the quota",
    );
  const warnOnly = input.warnOnly === undefined ? base.warnOnly : input.warnOnly;
  if (warnOnly === true) limits.warnOnly = true;
  else if ((warnOnly ?? false) !== false) throw new BadQuota("warnOnly", "must be true or false");
  return limits;
}

type WritableLimits = { -readonly [Field in QuotaField]?: QuotaLimits[Field] };

/** Reads the limits and the weight. Unlike {@link readLimits}, it accepts an empty result. @throws {BadQuota} */
export function readAmounts(target: QuotaTarget, input: QuotaInput, base: QuotaLimits = {}): WritableLimits {
  const limits: WritableLimits = {};
  for (const field of [...limitNames, "weight"] as const) {
    const given = input[field] === undefined ? base[field] : input[field];
    if (given === undefined || given === null || given === "none") continue;
    if (target.kind === "user" && (field === "bytes" || field === "keys"))
      throw new BadQuota(field, "applies only to a prefix; set it on the prefix that the user writes to");
    limits[field] = field === "weight" ? readWeight(given) : readAmount(field, given);
  }
  return limits;
}

/** The flag of `keelson quota` for a field of {@link BadQuota}. */
export function optionOf(field: string): string {
  return field === "user" ? "--for-user" : `--${field.replaceAll(/[A-Z]/g, "-$&").toLowerCase()}`;
}

export function isSize(field: QuotaField): boolean {
  return field === "bytes" || field === "writeBytesPerSecond";
}

function readAmount(field: QuotaField, given: unknown): number {
  let amount = typeof given === "number" ? given : undefined;
  if (typeof given === "string" && (isSize(field) || /^\d+$/.test(given))) amount = parseSizeBytes(given);
  if (amount === undefined || !Number.isSafeInteger(amount) || amount < 0)
    throw new BadQuota(field, `must be ${isSize(field) ? sizeHint : "a non-negative integer"}`);
  if (amount === 0 && field.endsWith("PerSecond"))
    throw new BadQuota(field, 'must be at least 1; use "none" for no limit');
  return amount;
}

function readWeight(given: unknown): number {
  const weight = typeof given === "string" && /^\d*\.?\d+$/.test(given) ? Number(given) : given;
  if (typeof weight === "number" && weight >= weightMin && weight <= weightMax) return weight;
  throw new BadQuota("weight", `must be a number from ${weightMin} to ${weightMax}`);
}

/** The fields that are set, with values in the form that {@link readLimits} reads. */
export function limitEntries(limits: QuotaLimits): [field: QuotaField, text: string][] {
  return quotaFields.flatMap((field): [QuotaField, string][] => {
    const value = limits[field];
    if (value === undefined) return [];
    return [[field, typeof value === "number" && isSize(field) ? formatSize(value) : String(value)]];
  });
}
