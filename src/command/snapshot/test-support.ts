/** Creates snapshot files for tests. */
import { appendFileSync } from "node:fs";
import { join } from "node:path";
import { create } from "@bufbuild/protobuf";
import { CommandSchema } from "../../proto/gen/keelson/command_pb";
import { StateMachine } from "../../state/state-machine";
import { startDatabaseJobs } from "../../storage/jobs/jobs";
import { saveImage } from "../../storage/jobs/test-support";
import { openStateDatabase } from "../../storage/sqlite";

/** Writes a snapshot with one key into `folder`, in the format of Keelson's first release. Returns the file's path. */
export async function makeSnapshot(folder: string): Promise<string> {
  const path = join(folder, "state.db");
  const file = join(folder, "made.db");
  const state = StateMachine.open(openStateDatabase(path));
  const jobs = startDatabaseJobs(path, state);
  const value = { key: Buffer.from("k"), value: Buffer.from("v") };
  state.apply(1, 1, create(CommandSchema, { version: 1, operation: { case: "put", value } }));
  appendFileSync(file, (await saveImage(jobs, file)).digest);
  await jobs.close();
  state.database.close();
  return file;
}
