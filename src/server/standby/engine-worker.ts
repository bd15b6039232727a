/** The Worker of `engine-thread.ts`. It connects to the source, and reads its snapshots. */
import { copyingClients } from "../../base/domain/copying-clients";
import { type Ask, serveJobs } from "../../base/worker-thread";
import { names } from "../../client/names";
import { readStandbyLogin } from "../../config/standby-settings";
import { systemPorts } from "../../migration/ports";
import { takeSnapshot } from "../../migration/source";
import { type EngineOptions, StandbyEngine } from "../../migration/standby/engine";
import type { StandbyHost } from "../../migration/standby/host";
import { refuseWithoutSpace } from "../../storage/jobs/free-space";
import type { EngineJob, HostCall } from "./engine-thread";
import { TemporarySpoolFile } from "./spool-file";

/** Allows for a TLS handshake with another region. */
const dialTimeoutMs = 5_000;

const stop = new AbortController();

function hostBehind(ask: Ask): StandbyHost {
  const remote = <Method extends keyof StandbyHost>(method: Method) =>
    ((...args: unknown[]) => ask({ method, args } satisfies HostCall)) as StandbyHost[Method];
  return {
    view: remote("view"),
    page: remote("page"),
    version: remote("version"),
    fitsIn: remote("fitsIn"),
    leases: remote("leases"),
    auth: remote("auth"),
    step: remote("step"),
    save: remote("save"),
    confirmUntil: remote("confirmUntil"),
    storeSnapshot: remote("storeSnapshot"),
    report: remote("report"),
  };
}

function optionsOf({ settings, dataDirectory }: EngineJob): EngineOptions {
  const { endpoints, tls } = settings;
  return {
    endpoints,
    connection: () => ({
      tls,
      login: readStandbyLogin(settings),
      names,
      dialTimeoutMs,
      userAgent: copyingClients.standby,
    }),
    ports: systemPorts,
    downloads: {
      requireSpace: (bytes) => refuseWithoutSpace(dataDirectory, bytes),
      take(source, progress, options) {
        // Only the download shows the real size, because Keelson's snapshot is larger than its database.
        const checking = (doneBytes: number, totalBytes: number): void => {
          refuseWithoutSpace(dataDirectory, totalBytes - doneBytes);
          progress(doneBytes, totalBytes);
        };
        return takeSnapshot(source, dataDirectory, checking, { ...options, downloadsMax: 1 });
      },
      newSpoolFile: (snapshotBytes) => new TemporarySpoolFile(dataDirectory, snapshotBytes),
    },
  };
}

serveJobs<EngineJob | "stop">((job, _tell, _unwanted, ask) =>
  job === "stop" ? stop.abort() : new StandbyEngine(hostBehind(ask), optionsOf(job), stop.signal).run(),
);
