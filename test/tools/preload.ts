/** Loaded before the tests (see `bunfig.toml`), because `bun test` calls no "exit" listeners. */
import { afterAll } from "bun:test";
import { killChildren } from "./children";

// No test may use this machine's AWS credentials, or ask a cloud metadata service for some. Tests use mocks on loopback.
for (const name of Object.keys(process.env)) if (name.startsWith("AWS_")) delete process.env[name];
process.env["AWS_EC2_METADATA_DISABLED"] = "true";

afterAll(killChildren);
