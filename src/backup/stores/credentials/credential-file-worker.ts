/** Reads files of credentials in a thread of its own. */
import { answerJobs } from "../../../storage/jobs/job-thread";
import { readCredentialFileSync } from "./files";

answerJobs<string>(readCredentialFileSync);
