/** `snapshot save` over gRPC, so that it works with etcd too. */
import type { SnapshotResponse } from "../../proto/gen/etcd/rpc_pb";
import { withProgress } from "../framework/progress";
import { Failure } from "../framework/failure";
import { PartialFile } from "../snapshot/partial-file";
import { catchInterrupts } from "./child";
import { exit, failsWith } from "./failure";
import type { Session } from "./session";

const digestBytes = 32;

/** Writes the stream to the file, and commits it if the SHA-256 at its end matches. */
async function receive(
  stream: AsyncIterable<SnapshotResponse>,
  file: PartialFile,
  report: (done: number, total: number) => void,
) {
  const hash = new Bun.CryptoHasher("sha256");
  let tail = Buffer.alloc(0);
  let version = "";
  for await (const { blob, remainingBytes, version: sent } of stream) {
    file.append(blob);
    const unhashed = Buffer.concat([tail, blob]);
    hash.update(unhashed.subarray(0, -digestBytes));
    tail = unhashed.subarray(-digestBytes);
    version ||= sent;
    report(file.bytes, file.bytes + Number(remainingBytes));
  }
  if (!tail.equals(hash.digest()))
    throw new Error(`the snapshot does not match its sha256 checksum [bytes: ${file.bytes}]`);
  file.commit();
  return { version, bytes: file.bytes };
}

function create(path: string): PartialFile {
  try {
    return new PartialFile(path);
  } catch (error) {
    return failsWith(exit.interrupted, `could not open ${path}.part`)(error);
  }
}

export async function save(session: Session): Promise<void> {
  const [path] = session.exactly(1, "snapshot save expects one argument <filename>");
  const client = await session.unconnected();
  const { endpointNames, line } = session;
  if (endpointNames.length > 1)
    throw new Failure(
      exit.interrupted,
      `snapshot must be requested to one selected node, not multiple [${endpointNames.join(" ")}]`,
    );
  const interrupted = catchInterrupts();
  using file = create(path);
  const download = async () => {
    // The timeout covers the whole download only if `--command-timeout` was set explicitly.
    const isLimited = line.given("command-timeout") !== undefined;
    const late = new AbortController();
    const opening = client.stream(
      "snapshot",
      {},
      { ...session.noDeadline, signal: AbortSignal.any([interrupted, late.signal]) },
    );
    if (isLimited)
      setTimeout(
        () => late.abort(new Error("context deadline exceeded")),
        line.durationMs("command-timeout"),
      );
    const stream = await opening;
    return withProgress((report) => receive(stream, file, report));
  };
  const { version, bytes } = await download().catch(failsWith(exit.interrupted));
  session.tell([`Snapshot saved at ${path}`, ...(version === "" ? [] : [`Server version ${version}`])], {
    file: path,
    bytes,
    version,
  });
}
