/** The section `roles`: each role with all its permissions. */
import { create } from "@bufbuild/protobuf";
import { type Static, Type } from "@sinclair/typebox";
import { compareBytes, emptyBytes, prefixRangeEnd, utf8Text } from "../../../base/bytes";
import {
  type Permission,
  Permission_Type,
  PermissionSchema,
  RoleSchema,
} from "../../../proto/gen/etcd/auth_pb";
import { inRangeOrder, isPermissionRange, rootName } from "../../../state/auth/auth-table";
import type { Field } from "../field";
import { closedObject, section, setDetails } from "../section";

const rolesMax = 1_000;
/** In all roles together, so that planning and applying do not block the event loop. */
const permissionsMax = 5_000;
const keyBytesMax = 1_024;

const types = {
  read: Permission_Type.READ,
  write: Permission_Type.WRITE,
  readwrite: Permission_Type.READWRITE,
};
const accesses = ["read", "write", "readwrite"] as const;
/** As a key, the lowest one. As the end of a range, no upper bound. */
const zero = Uint8Array.of(0);

const PermissionShape = closedObject("SetupPermission", {
  prefix: Type.Optional(Type.String({ description: "All keys with this prefix. Empty for all keys." })),
  key: Type.Optional(Type.String({ description: "One key." })),
  from: Type.Optional(Type.String({ description: "The first key of a range." })),
  to: Type.Optional(
    Type.String({ description: "The end of the range (exclusive). Empty for no upper bound." }),
  ),
  access: Type.Union([Type.Literal("read"), Type.Literal("write"), Type.Literal("readwrite")]),
});
type Wanted = Static<typeof PermissionShape>;

export const roles = section({
  shape: Type.Array(
    closedObject("SetupRole", {
      name: Type.String(),
      permissions: Type.Optional(Type.Array(PermissionShape)),
    }),
  ),
  read(list, { defined }) {
    let total = 0;
    const readRole = (field: Field) => {
      const given = field.fields(["name", "permissions"]);
      const name = given.name?.name() ?? field.refuse('missing field "name"');
      const permissions =
        given.permissions?.distinct(permissionsMax, readPermission, (one) => rangeText(permissionOf(one))) ??
        [];
      if (name === rootName && permissions.length > 0)
        field.refuse('the role "root" always has all permissions; remove "permissions"');
      total += permissions.length;
      if (total > permissionsMax)
        field.refuse(`the roles have more than ${permissionsMax} permissions in total; split the file`);
      defined.roles.add(name);
      return { name, permissions };
    };
    return list.distinct(rolesMax, readRole, ({ name }) => name);
  },
  plan(wanted, plan) {
    const { auth } = plan.member.state;
    for (const { name, permissions = [] } of wanted) {
      const before = auth.permissionsOf(name);
      const keyPermission = inRangeOrder(permissions.map(permissionOf));
      const details =
        name === rootName
          ? []
          : setDetails("permission", (before ?? []).map(permissionText), keyPermission.map(permissionText));
      if (plan.put({ kind: "role", name }, before !== undefined, details))
        plan.command.roles.push(create(RoleSchema, { name: Buffer.from(name), keyPermission }));
    }
    const kept = new Set([rootName, ...wanted.map(({ name }) => name)]);
    for (const name of auth.roleNames())
      if (!kept.has(name) && plan.prune({ kind: "role", name })) plan.command.deletedRoles.push(name);
  },
});

function readPermission(field: Field): Wanted {
  const { prefix, key, from, to, access } = field.fields(["prefix", "key", "from", "to", "access"]);
  const expected = "read, write or readwrite";
  const word = access?.text().toLowerCase() ?? field.refuse(`missing field "access"; set it to ${expected}`);
  const type = accesses.find((one) => one === word) ?? access!.refuse(`expected ${expected}`);
  const hasOneStart = [prefix, key, from].filter(Boolean).length === 1;
  const hasHalfRange = (from === undefined) !== (to === undefined);
  if (!hasOneStart || hasHalfRange) field.refuse('set exactly one of "prefix", "key", or "from" with "to"');
  if (prefix !== undefined) return { prefix: readKey(prefix), access: type };
  if (key !== undefined)
    return {
      key: readKey(key) || key.refuse('must not be empty; for all keys, use prefix: ""'),
      access: type,
    };
  const wanted = { from: readKey(from!), to: readKey(to!), access: type };
  const range = permissionOf(wanted);
  return isPermissionRange(range.key, range.rangeEnd) ? wanted : to!.refuse('must sort after "from"');
}

function readKey(field: Field): string {
  const text = field.text();
  return Buffer.byteLength(text) <= keyBytesMax ? text : field.refuse(`is longer than ${keyBytesMax} bytes`);
}

export function permissionOf(wanted: Wanted): Permission {
  const first = Buffer.from(wanted.prefix ?? wanted.key ?? wanted.from ?? "");
  return create(PermissionSchema, {
    permType: types[wanted.access],
    key: first.length === 0 ? zero : first,
    rangeEnd: rangeEndOf(wanted, first),
  });
}

function rangeEndOf({ prefix, key, to }: Wanted, first: Uint8Array): Uint8Array {
  if (prefix !== undefined) return prefixRangeEnd(first);
  if (key !== undefined) return emptyBytes;
  return to ? Buffer.from(to) : zero;
}

const accessOf = ({ permType }: Permission) => accesses.find((access) => types[access] === permType);

export function permissionText(permission: Permission): string {
  return `${accessOf(permission)} ${rangeText(permission)}`;
}

/** Different ranges have different texts. */
export function rangeText({ key, rangeEnd }: Permission): string {
  if (rangeEnd.length === 0) return `key ${quoted(key)}`;
  if (compareBytes(rangeEnd, zero) === 0)
    return compareBytes(key, zero) === 0 ? "all keys" : `from ${quoted(key)}`;
  return compareBytes(rangeEnd, prefixRangeEnd(key)) === 0
    ? `prefix ${quoted(key)}`
    : `from ${quoted(key)} to ${quoted(rangeEnd)}`;
}

function quoted(bytes: Uint8Array): string {
  const text = utf8Text(bytes);
  return text === undefined ? `0x${bytes.toHex()}` : JSON.stringify(text);
}
