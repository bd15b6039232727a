/** Reads files of credentials and CAs in a thread of its own. */
import { readPem } from "../../client/x509/pem";
import { serveJobs } from "../../base/worker-thread";
import { type FileRead, readCredentialFileSync } from "./files";

serveJobs<FileRead>(({ kind, path }) => (kind === "pem" ? readPem(path) : readCredentialFileSync(path)));
