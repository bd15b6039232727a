/** Users and roles for the tests of the migration's rules. */
import { create } from "@bufbuild/protobuf";
import { UserSchema } from "../proto/gen/etcd/auth_pb";
import type { AuthContents } from "../state/auth/auth-table";

/** An empty password stands for a user that was created with --no-password. */
export function authWith(passwords: Readonly<Record<string, string>>, enabled = true): AuthContents {
  const users = Object.entries(passwords).map(([name, password]) =>
    create(UserSchema, {
      name: Buffer.from(name),
      password: Buffer.from(password),
      options: { noPassword: password === "" },
    }),
  );
  return { enabled, revision: 5n, users, roles: [] };
}
