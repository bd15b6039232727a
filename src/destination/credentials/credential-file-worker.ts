/** Reads files of credentials and CAs in a thread of its own. */
import { readPem } from "../../client/x509/pem";
import { answerJobs } from "../../storage/jobs/job-thread";
import { type FileRead, readCredentialFileSync } from "./files";

answerJobs<FileRead>(({ kind, path }) => (kind === "pem" ? readPem(path) : readCredentialFileSync(path)));
