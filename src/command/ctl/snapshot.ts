/** `snapshot save` over gRPC, so that it works with etcd too. */
import { closeSync, fsyncSync, openSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { dirname } from "node:path";
import type { SnapshotResponse } from "../../proto/gen/etcd/rpc_pb";
import { systemDisk } from "../../storage/disk";
import { withProgress } from "../framework/progress";
import { catchInterrupts } from "./child";
import { exit, failsWith, Failure } from "./failure";
import type { Session } from "./session";

const digestBytes = 32;

/** Writes the stream to the file, and checks the SHA-256 at its end. */
async function receive(
  stream: AsyncIterable<SnapshotResponse>,
  file: number,
  report: (done: number, total: number) => void,
) {
  const hash = new Bun.CryptoHasher("sha256");
  let tail = Buffer.alloc(0);
  const saved = { bytes: 0, version: "" };
  for await (const { blob, remainingBytes, version } of stream) {
    writeFileSync(file, blob);
    const unhashed = Buffer.concat([tail, blob]);
    hash.update(unhashed.subarray(0, -digestBytes));
    tail = unhashed.subarray(-digestBytes);
    saved.bytes += blob.length;
    saved.version ||= version;
    report(saved.bytes, saved.bytes + Number(remainingBytes));
  }
  if (!tail.equals(hash.digest()))
    throw new Error(`the snapshot does not match its sha256 checksum [bytes: ${saved.bytes}]`);
  fsyncSync(file);
  return saved;
}

function create(path: string): number {
  try {
    rmSync(path, { force: true });
    return openSync(path, "wx", 0o600);
  } catch (error) {
    return failsWith(exit.interrupted, `could not open ${path}`)(error);
  }
}

/** Downloads to FILE.part and then renames it, so that an incomplete snapshot never replaces an existing file. */
export async function save(session: Session): Promise<void> {
  const [path] = session.exactly(1, "snapshot save expects one argument <filename>");
  const client = await session.unconnected();
  const { endpointNames, line } = session;
  if (endpointNames.length > 1)
    throw new Failure(
      exit.interrupted,
      `snapshot must be requested to one selected node, not multiple [${endpointNames.join(" ")}]`,
    );
  const partial = `${path}.part`;
  const interrupted = catchInterrupts();
  const file = create(partial);
  const download = async () => {
    // The timeout covers the whole download only if `--command-timeout` was set explicitly.
    const isLimited = line.given("command-timeout") !== undefined;
    const late = new AbortController();
    const opening = client.stream(
      "snapshot",
      {},
      { ...session.patient, signal: AbortSignal.any([interrupted, late.signal]) },
    );
    if (isLimited)
      setTimeout(
        () => late.abort(new Error("context deadline exceeded")),
        line.durationMs("command-timeout"),
      );
    const stream = await opening;
    const saved = await withProgress((report) => receive(stream, file, report));
    renameSync(partial, path);
    systemDisk().syncDirectory(dirname(path));
    return saved;
  };
  try {
    const { version, bytes } = await download().catch(failsWith(exit.interrupted));
    session.tell([`Snapshot saved at ${path}`, ...(version === "" ? [] : [`Server version ${version}`])], {
      file: path,
      bytes,
      version,
    });
  } finally {
    closeSync(file);
    rmSync(partial, { force: true });
  }
}
