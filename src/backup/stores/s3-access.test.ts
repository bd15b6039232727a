import { expect, test } from "bun:test";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { scratchDir } from "../../../test/tools/server";
import { parseS3Endpoint, readS3Access } from "./s3-access";

const credentialsFile = join(scratchDir("s3-access"), "credentials");
const settings = { endpoint: "http://127.0.0.1:9000/", region: undefined, credentialsFile };
const profiles =
  "[default]\r\naws_access_key_id = a\r\naws_secret_access_key = b/+=\r\n[other]\r\naws_access_key_id = c\r\n";

test.each([
  Buffer.from(profiles),
  Buffer.from(`\ufeff${profiles}`, "utf16le"),
  Buffer.from(`# keys\nexport AWS_ACCESS_KEY_ID="a"\nAWS_SECRET_ACCESS_KEY='b/+='`),
])("the file wins over the variables (%#)", (content) => {
  writeFileSync(credentialsFile, content);
  expect(readS3Access(settings, { AWS_ACCESS_KEY_ID: "x", AWS_REGION: "here" })).toEqual({
    endpoint: "http://127.0.0.1:9000",
    region: "here",
    accessKeyId: "a",
    secretAccessKey: "b/+=",
    sessionToken: "",
  });
});

test("credentials that are incomplete or mixed are refused", () => {
  writeFileSync(credentialsFile, profiles);
  expect(() => readS3Access(settings, { AWS_PROFILE: "other" })).toThrow("in the profile [other]");
  expect(() => readS3Access(settings, { AWS_SESSION_TOKEN: "t" })).toThrow(
    "AWS_SESSION_TOKEN does not belong",
  );
  expect(() => readS3Access({ ...settings, credentialsFile: undefined }, {})).toThrow("S3 needs credentials");
  for (const text of ["127.0.0.1:9000", "http://a:b@127.0.0.1", "http://127.0.0.1/bucket"])
    expect(() => parseS3Endpoint(text)).toThrow("without user, bucket or path");
});
