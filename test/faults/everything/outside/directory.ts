/** The faults of the backup directory. `directory-preload.ts` asks this side what becomes of each operation. */
import { existsSync, readdirSync, rmSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { FileOperation, Outcome } from "./directory-preload";
import { marker } from "./marker";
import type { Trouble } from "./trouble";

export class DirectoryFaults {
  /** For the members, whose helper processes inherit it. */
  readonly env: Readonly<Record<string, string>>;
  readonly #server;

  constructor(trouble: Trouble, folder: string, scratch: string) {
    const [socket, flag] = [join(scratch, "directory.sock"), join(scratch, "directory-trouble")];
    this.env = { DIRECTORY_FAULTS_SOCKET: socket, DIRECTORY_FAULTS_FLAG: flag };
    trouble.onChange = () =>
      trouble.kind === undefined ? rmSync(flag, { force: true }) : writeFileSync(flag, "");
    this.#server = Bun.serve({
      unix: socket,
      async fetch(request, server) {
        server.timeout(request, 0);
        const { operation, path, bytes } = (await request.json()) as FileOperation;
        const passage = trouble.passage(`${operation} ${path}`);
        await passage.carry(bytes);
        const isMissed = (...parts: string[]): boolean => {
          const stats = statSync(join(folder, ...parts), { throwIfNoEntry: false });
          return stats?.isFile() === true && passage.misses(stats.mtimeMs);
        };
        const listed =
          operation === "list" && existsSync(join(folder, path)) && readdirSync(join(folder, path));
        const isLookUp = operation === "open" || operation === "size";
        return Response.json({
          isCutOff: passage.is("cut off"),
          error: passage.is("failing") ? `${folder}: EIO: i/o error, ${marker("FileError")}` : undefined,
          missed: listed
            ? listed.filter((name) => isMissed(path, name))
            : isLookUp && isMissed(path)
              ? [path]
              : [],
        } satisfies Outcome);
      },
    });
  }

  close(): void {
    void this.#server.stop(true);
  }
}
