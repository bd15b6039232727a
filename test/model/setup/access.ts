/** Computes the access that each credential grants, in a cluster or according to a setup file. */
import { idOf, kindOf, type Objects } from "./model";

/** One way for a client to obtain a particular access. */
export interface Route {
  /** Such as "alice with p1 may read a/". */
  readonly access: string;
  /** The statements of {@link factsOf} that the access depends on. */
  readonly facts: readonly string[];
}

/** The groups that a client's token can have. */
const memberships = ["A", "B", "C", "AB", "AC", "BC", "ABC"];

/**
 * Returns one statement for each object, each item of an object, and each mapping of a client to a user by an issuer's
 * first matching rule.
 */
export function factsOf(objects: Objects): Set<string> {
  const items = Object.entries(objects).flatMap(([name, value]) => [
    name,
    ...value.map((item) => `${name}: ${item}`),
  ]);
  return new Set([...items, ...signIns(objects).flatMap(({ facts }) => facts)]);
}

interface Credential {
  readonly credential: string;
  readonly user: string;
  readonly facts: readonly string[];
}

function signIns(objects: Objects): Credential[] {
  const issuers = Object.entries(objects).filter(([name]) => kindOf(name) === "issuer");
  return issuers.flatMap(([name, rules]) =>
    memberships.flatMap((groups) => {
      const rule = rules.find((one) => groups.includes(one[0]!));
      if (rule === undefined) return [];
      const [credential, user] = [`groups ${groups} of ${name}`, rule.slice(2)];
      return { credential, user, facts: [name, `${name}: ${rule}`, `${credential} is ${user}`] };
    }),
  );
}

/**
 * Includes credentials even while authentication is disabled, so that a cluster without authentication hides no bug.
 */
export function routesOf(objects: Objects, certified: Iterable<string>): Route[] {
  const passwords = Object.entries(objects).flatMap(([name, [text]]) =>
    kindOf(name) === "password" && text !== undefined
      ? { credential: `${idOf(name)} with ${text}`, user: idOf(name), facts: [`${name}: ${text}`] }
      : [],
  );
  const certificates = [...certified].map((user) => ({
    credential: `${user}'s certificate`,
    user,
    facts: [],
  }));
  const routes = [...passwords, ...certificates, ...signIns(objects)].flatMap((one) =>
    routesOfOne(objects, one),
  );
  if (objects["authentication"]?.[0] !== "off") return routes;
  return [...routes, { access: "anyone may do anything", facts: ["authentication: off"] }];
}

function routesOfOne(objects: Objects, { credential, user, facts }: Credential): Route[] {
  const roles = objects[`user ${user}`];
  if (roles === undefined) return [];
  const login = [...facts, `user ${user}`];
  const permitted = roles.flatMap((role) => {
    const held = [...login, `user ${user}: ${role}`];
    if (role === "root") return { access: `${credential} may do anything`, facts: held };
    return (objects[`role ${role}`] ?? []).map((grant) => ({
      access: `${credential} may ${grant}`,
      facts: [...held, `role ${role}`, `role ${role}: ${grant}`],
    }));
  });
  return [{ access: `${credential} may log in as ${user}`, facts: login }, ...permitted];
}
