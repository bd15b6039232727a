/** A short notation for issuer rules in table-driven tests. */
import { permissionOf } from "../sections/roles";
import type { Access } from "./access";
import type { Rule } from "./grant-kinds";

export const words = (text: string): string[] => text.split(" ").filter((word) => word !== "");

/** The role or user "none" has no access. Any other one but root may read the keys that begin with its name. */
export function accessByName(name: string): Access {
  if (name === "root") return ["root"];
  return name === "none" ? [] : [permissionOf({ prefix: name, access: "read" })];
}

/** Reads GROUP:USER, or ADDRESS:USER if the text has an "@". */
export function parseRule(text: string): Rule {
  const [value, user] = text.split(":") as [string, string];
  return { claim: value.includes("@") ? "email" : "group", value, user };
}

export const formatRules = (rules: readonly Rule[]): string =>
  rules.map(({ value, user }) => `${value}:${user}`).join(" ");
