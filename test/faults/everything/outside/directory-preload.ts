/**
 * Preloaded into the members by `tools/preloading.ts`, and active only in the helper process of `destination/folder-helper.ts`.
 * Each operation is carried out, and its response is then delayed, changed or lost, as on a network file system.
 */
import { existsSync } from "node:fs";
import type { FolderOperations } from "../../../../src/destination/folder-port";

export interface FileOperation {
  readonly operation: keyof FolderOperations;
  /** Relative to the backup directory. */
  readonly path: string;
  readonly bytes: number;
}

export interface Outcome {
  readonly isCutOff: boolean;
  readonly error: string | undefined;
  /** The names in a listing, or the path itself, that do not exist yet. */
  readonly missed: readonly string[];
}

interface Request {
  readonly id: number;
  readonly operation: FileOperation["operation"];
  readonly values: readonly unknown[];
}

interface Response {
  readonly id: number;
  readonly value?: unknown;
  readonly failure?: { readonly kind: string; readonly message: string };
}

function install(socket: string, flag: string): void {
  const real = { on: process.on.bind(process), send: process.send!.bind(process) };
  const requests = new Map<number, Request>();
  const openPaths = new Map<unknown, string>();

  async function altered(response: Response): Promise<Response> {
    const { id, value } = response;
    const { operation, values } = requests.get(id)!;
    requests.delete(id);
    const path = typeof values[0] === "string" ? values[0] : (openPaths.get(values[0]) ?? "");
    if (operation === "open" || operation === "create") openPaths.set(value, path);
    if (!existsSync(flag)) return response;
    const bytes = [value, ...values].find((one) => one instanceof Uint8Array)?.length ?? 0;
    const body = JSON.stringify({ operation, path, bytes } satisfies FileOperation);
    const answer = await fetch("http://localhost/", { unix: socket, method: "POST", body });
    const { isCutOff, error, missed } = (await answer.json()) as Outcome;
    if (isCutOff) process.kill(process.pid, "SIGKILL");
    if (error !== undefined) return { id, failure: { kind: "unavailable", message: error } };
    if (missed.length === 0) return response;
    if (operation === "open") return { id, failure: { kind: "missing", message: `${path} not found` } };
    return {
      id,
      value: Array.isArray(value) ? value.filter((name: string) => !missed.includes(name)) : undefined,
    };
  }

  Object.assign(process, {
    // A listener of its own would take the messages that arrive before the helper listens.
    on(event: string, listener: (request: Request) => void) {
      if (event === "message") real.on(event, (request: Request) => requests.set(request.id, request));
      return real.on(event, listener);
    },
    send: (response: Response) => void altered(response).then((one) => real.send(one)),
  });
}

const faultsSocket = process.env["DIRECTORY_FAULTS_SOCKET"];
if (faultsSocket !== undefined && process.argv.includes("__backup-folder"))
  install(faultsSocket, process.env["DIRECTORY_FAULTS_FLAG"]!);
