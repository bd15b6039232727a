import { afterAll, expect, test } from "bun:test";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Field, jsonSource } from "./field";
import { readSetup, SetupShape } from "./setup";
import { parseSetupFile } from "./setup-file";

const directory = mkdtempSync(join(tmpdir(), "keelson-setup-"));
afterAll(() => rmSync(directory, { recursive: true }));
const environment = { SET: "s3cret\n", EMPTY: "", LONG: "s3cret".repeat(13) };
const parse = (text: string) => parseSetupFile(Buffer.from(text), { name: "f.yaml", directory, environment });

function problemOf(text: string): string {
  try {
    return `accepted: ${JSON.stringify(parse(text))}`;
  } catch (error) {
    return (error as Error).message;
  }
}

test("values are parsed as strings, root gets its role, and the result is a valid request", () => {
  const setup = parse(`authentication: yes
roles:
  - &base {name: 007, permissions: [{prefix: 1.10, access: read}, {from: a, to: "", access: write}]}
  - {<<: *base, name: "null"}
users:
  - {name: root, passwordEnv: SET}
  - {name: no, noPassword: true, roles: ["null", 007]}
backup: {schedule: 1h, to: s3://bucket/a}
`);
  const permissions = [
    { prefix: "1.10", access: "read" as const },
    { from: "a", to: "", access: "write" as const },
  ];
  expect(setup).toEqual({
    authentication: true,
    roles: [
      { name: "007", permissions },
      { name: "null", permissions },
    ],
    users: [
      { name: "root", password: "s3cret", roles: ["root"] },
      { name: "no", noPassword: true, roles: ["007", "null"] },
    ],
    backup: {
      schedule: "1h",
      to: ["s3://bucket/a"],
      keep: expect.any(String),

      maxAge: "auto",
    },
  });
  expect(readSetup(new Field(jsonSource, JSON.parse(JSON.stringify(setup))), undefined)).toEqual(setup);
});

test.each([
  ["no newline", Buffer.from(" pä ss")],
  ["a newline", Buffer.from(" pä ss\n")],
  ["CRLF and a BOM", Buffer.from("\ufeff pä ss\r\n\r\n")],
  ["UTF-16", Buffer.from("\ufeff pä ss\r\n", "utf16le")],
])("a password file with %s", (_, bytes) => {
  writeFileSync(join(directory, "password"), bytes);
  expect(parse("users: [{name: a, passwordFile: password}]").users![0]!.password).toBe(" pä ss");
});

const user = (fields: string) => `users:\n  - name: a\n    ${fields}`;
const permission = (fields: string) => `roles:\n  - name: a\n    permissions:\n      - {${fields}}`;

test.each([
  ["# nothing", "f.yaml is empty"],
  [user("password: *s3cret"), "f.yaml:3: unknown YAML alias"],
  [user("password: !s3cret"), "f.yaml:3: unsupported YAML tag"],
  ["roles: []\nuser: []", 'f.yaml:2: unknown field "user"; did you mean "users"?'],
  ["roles: []\n\nroles: []", "f.yaml:3: roles: duplicate field"],
  ["users:\nroles: []", "f.yaml:1: users: expected a list"],
  ["roles: [{name: a},\n {name: a}]", "f.yaml:2: roles[1]: duplicates roles[0]"],
  ["authentication: true", 'f.yaml:1: authentication: requires the user "root"'],
  ["authentication: maybe", "expected true or false"],
  [
    user("password: s3cret"),
    'f.yaml:3: users[0]: unknown field "password"; passwords are not stored in this file',
  ],
  ["users: [{name: a, password:s3cret}]", "add a space after the colon"],
  [user("roles: []"), 'f.yaml:2: users[0]: user "a" requires exactly one of'],
  [user("passwordEnv: SET\n    noPassword: true"), "requires exactly one of"],
  [user("passwordEnv: UNSET"), "f.yaml:3: users[0].passwordEnv: the environment variable is not set"],
  [user("passwordEnv: s3cret!"), "expected the name of an environment variable"],
  [user("passwordEnv: EMPTY"), "the password is empty"],
  [user("passwordEnv: LONG"), "longer than 72 bytes"],
  [user("passwordFile: ./gone.txt"), `f.yaml:3: users[0].passwordFile: ${directory}/gone.txt not found`],
  [user("passwordFile: s3cret"), `f.yaml:3: users[0].passwordFile: no such file in ${directory}`],
  [user("passwordFile: my.s3cret.password"), "no such file"],
  [user("passwordFile: {{ path }}"), "f.yaml:3: the line contains an unrendered template"],
  ["users: [{name: a, password=s3cret}]", 'unknown field "password"'],
  [user("passwordFile: lines"), "has several lines"],
  [user("passwordFile: /dev/zero"), "is larger than 4096 bytes"],
  [
    `${user("roles:\n      - wbe")}\nroles: [{name: web}]`,
    'f.yaml:4: users[0].roles[0]: role "wbe" is not defined; add it to "roles", or did you mean "web"?',
  ],
  [permission("prefix: a"), 'f.yaml:4: roles[0].permissions[0]: missing field "access"'],
  [permission("prefix: , access: read"), "prefix: the value is missing"],
  [permission("prefix: a, key: a, access: read"), "set exactly one of"],
  [permission("from: a, access: read"), "set exactly one of"],
  [permission("from: b, to: a, access: read"), 'must sort after "from"'],
  [
    permission("prefix: a, access: read}\n      - {from: a, to: b, access: write"),
    "f.yaml:5: roles[0].permissions[1]: duplicates",
  ],
  ["roles: [{name: root, permissions: [{key: a, access: read}]}]", "always has all permissions"],
  ["protectedPrefixes: [“a/”]", "f.yaml:1: typographic quotes"],
  ["backup:\n  to: [/b]\n  schedule: often", "f.yaml:3: backup.schedule: "],
  ["backup:\n  schedule: 1h", 'f.yaml:1: backup: missing field "to"'],
  ["backup: {schedule: 1h, to: ['s3://id:s3cret@bucket']}", "must not contain credentials"],
])("%j is refused", (text, message) => {
  writeFileSync(join(directory, "lines"), "a\ns3cret\n");
  expect(problemOf(text)).toContain(message);
  expect(problemOf(text)).not.toContain("s3cret");
});

test("a pasted password and a template keep their meaning, with a warning", () => {
  writeFileSync(join(directory, "quoted"), '"s3cret"\n');
  const warnings: string[] = [];
  const origin = { name: "f.yaml", directory, environment, warn: (text: string) => warnings.push(text) };
  const { users } = parseSetupFile(Buffer.from('users: [{name: "${APP}", passwordFile: quoted}]'), origin);
  expect(users).toEqual([{ name: "${APP}", password: '"s3cret"', roles: [] }]);
  expect(warnings).toEqual([expect.stringContaining("template"), expect.stringContaining("in quotes")]);
  expect(warnings.join()).not.toContain("s3cret");
});

test("a list item that wrong indentation joins to the previous one causes a warning", () => {
  const warnings: string[] = [];
  const origin = { name: "f.yaml", directory, environment, warn: (text: string) => warnings.push(text) };
  const { protectedPrefixes } = parseSetupFile(Buffer.from("protectedPrefixes:\n  - a/\n    - b/"), origin);
  expect(protectedPrefixes).toEqual(["a/ - b/"]);
  expect(warnings).toEqual([expect.stringContaining("f.yaml:2: the value continues on the next line")]);
});

test("no field that names a secret keeps or quotes the secret itself", () => {
  const ofIssuers = ["clientSecretFile", "clientSecretEnv", "bearerTokenFile"];
  // A new field with such a name must be added to this test.
  const inSchema = JSON.stringify(SetupShape).match(/\w*(?:secret|token|password|credential)\w*(?=":\{)/gi);
  expect(new Set(inSchema)).toEqual(new Set([...ofIssuers, "password", "noPassword"]));
  const issuer = (line: string) =>
    `issuers: [{name: a, url: "https://a.test", audience: a, clientId: a, rules: [], ${line}}]`;
  expect(problemOf(issuer("clientSecretFile: /Keelson/clientSecrets/corp2"))).toContain("/corp2");
  for (const value of ["s3cret", "/Zk3s3cretLwPa9TgHs2RdYe5UcMi8qB"]) {
    const texts = [
      ...["password", "passwordFile", "passwordEnv"].map((name) => user(`${name}: ${value}`)),
      ...["clientSecret", ...ofIssuers].map((name) => issuer(`${name}: ${value}`)),
    ];
    for (const text of texts) expect(problemOf(text)).not.toContain("s3cret");
  }
});
