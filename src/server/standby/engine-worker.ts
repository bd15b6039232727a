/** The Worker of `engine-thread.ts`. It connects to the source, and reads its snapshots. */
import { copyingClients } from "../../base/domain/copying-clients";
import { messageOf } from "../../base/errors";
import { names } from "../../client/names";
import { readStandbyLogin } from "../../config/standby-settings";
import { systemPorts } from "../../migration/ports";
import { takeSnapshot } from "../../migration/source";
import { type EngineOptions, StandbyEngine } from "../../migration/standby/engine";
import type { StandbyHost } from "../../migration/standby/host";
import { refuseWithoutSpace } from "../../storage/jobs/free-space";
import type { EngineJob, FromWorker, ToWorker } from "./engine-thread";
import { TemporarySpoolFile } from "./spool-file";

declare const self: Worker;

/** Allows for a TLS handshake with another region. */
const dialTimeoutMs = 5_000;

const stop = new AbortController();
const waiting = new Map<number, PromiseWithResolvers<unknown>>();
let lastId = 0;

const send = (message: FromWorker): void => self.postMessage(message, []);

function remote<Method extends keyof StandbyHost>(method: Method): StandbyHost[Method] {
  const call = (...args: unknown[]): Promise<unknown> => {
    const answer = Promise.withResolvers<unknown>();
    waiting.set(++lastId, answer);
    send({ kind: "call", id: lastId, method, args });
    return answer.promise;
  };
  return call as StandbyHost[Method];
}

const host: StandbyHost = {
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

self.addEventListener("message", ({ data }: MessageEvent<ToWorker>) => {
  if (data.kind === "stop") stop.abort();
  else if (data.kind === "start") {
    new StandbyEngine(host, optionsOf(data.job), stop.signal).run().then(
      () => send({ kind: "ended" }),
      (error: unknown) => send({ kind: "ended", error: messageOf(error) }),
    );
  } else {
    const { resolve, reject } = waiting.get(data.id)!;
    waiting.delete(data.id);
    if (data.error === undefined) resolve(data.result);
    else reject(new Error(data.error));
  }
});
