import { expect, test } from "bun:test";
import { create } from "@bufbuild/protobuf";
import { IssuerSchema } from "../../../proto/gen/keelson/command_pb";
import { knownValues, objectIdOf } from "./baseline";
import { findIssuer, replacedSettings, settingIdsOf, wasDeletedUnderAnyName } from "./issuers";

const previous = { name: "corp", url: "https://login.example.com", audience: "keelson", rules: [] };
const entry = { id: objectIdOf({ kind: "issuer", name: "corp" }), settings: settingIdsOf(previous).join() };
const storedWith = (change: object) => create(IssuerSchema, { ...previous, ...change });

test.each([
  ["the name takes precedence", [{ name: "old" }, { audience: "other" }], "corp"],
  ["the same URL and audience mean a rename", [{ name: "old" }], "old"],
  ["the same URL is not enough", [{ name: "old", audience: "other" }], undefined],
])("finding an issuer: %s", (_, cluster, name) => {
  expect<unknown>(findIssuer(previous, cluster.map(storedWith))?.name).toBe(name);
});

test.each([
  ["stays deleted", {}, [], true],
  ["is new with another audience", { audience: "other" }, [], false],
  ["is new if the old one exists with another audience", {}, [{ audience: "other" }], false],
  ["is not deleted if the cluster has it", {}, [{ name: "new" }], false],
])("an issuer with a new name %s", (_, edit, cluster, expected) => {
  const listed = { ...previous, name: "new", ...edit };
  expect(wasDeletedUnderAnyName(listed, cluster.map(storedWith), new Map([[entry.id, entry]]))).toBe(
    expected,
  );
});

test.each([
  ["stays after an unrelated edit", { clientId: "outside" }, { caFile: "/ca" }, "clientId"],
  ["yields to an edit of its value", { clientId: "outside" }, { clientId: "edit" }, ""],
  ["yields to an edit of its group", { clientId: "outside" }, { clientSecretFile: "/secret" }, ""],
  ["is not kept if it is the scope list", { scopes: ["email"] }, {}, ""],
])("a replaced setting %s", (_, outside, edit, kept) => {
  expect(replacedSettings({ ...previous, ...edit }, storedWith(outside), knownValues(entry)).join()).toBe(
    kept,
  );
});
