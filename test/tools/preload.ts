/** Loaded before the tests (see `bunfig.toml`), because `bun test` calls no "exit" listeners. */
import { afterAll } from "bun:test";
import { killChildren } from "./children";

afterAll(killChildren);
