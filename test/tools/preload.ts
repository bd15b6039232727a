/** Loaded before the tests (see `bunfig.toml`), because `bun test` calls no "exit" listeners. */
import { afterAll } from "bun:test";
import { killChildren } from "./children";

// No test may ask a cloud metadata service for credentials. Tests of instance roles use a mock on loopback.
process.env["AWS_EC2_METADATA_DISABLED"] = "true";

afterAll(killChildren);
