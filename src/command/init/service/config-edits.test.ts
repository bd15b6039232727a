import { expect, test } from "bun:test";
import { configEdits, withConfigRecord } from "./config-edits";

const variable = "KEELSON_AUTH_TOKEN";
const using = (key: string) => ({ [variable]: `jwt,sign-method=HS256,priv-key=${key}` });
const copy = { variable, path: "/etc/keelson/secrets/key", files: [] };
const record = withConfigRecord("", { path: "/opt/k.yaml", settings: using("/opt/key") });
const emptied = { path: "/opt/k.yaml", settings: {} };

test.each([
  ["this release", { ...copy, original: "/opt/key" }],
  ["0.5.0", copy],
])("a deleted setting is removed although %s has copied its file", (_release, made) => {
  expect(configEdits(emptied, record, using(copy.path), [made]).kept).toEqual({});
});

test.each([
  ["was changed later", record],
  ["has no record", ""],
])("a deleted setting that %s is kept and reported", (_reason, text) => {
  const installed = { ...using("/srv/key"), KEELSON_DATA_DIR: "/srv/data" };
  const converted = { ...copy, variable: "KEELSON_CONFIG_FILE", isConverted: true };
  expect(configEdits(emptied, text, installed, [converted])).toMatchObject({
    kept: installed,
    overridden: [variable],
  });
});
