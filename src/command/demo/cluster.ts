/** The demo's three members, their ports and their temporary directory. */
import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { isMajority } from "../../base/domain/majority";
import type { Environment } from "../../config/parse";
import { DemoMember, type MemberListener } from "./member";

export const memberNames = ["m1", "m2", "m3"] as const;

export type Change =
  | { readonly event: "leader"; readonly member: DemoMember; readonly term: number }
  | { readonly event: "started"; readonly member: DemoMember }
  | { readonly event: "stopped"; readonly member: DemoMember; readonly problem: string | undefined };

function listen(hostname: string, port: number) {
  try {
    return Bun.listen({ hostname, port, exclusive: true, socket: { data() {} } });
  } catch (error) {
    return error as NodeJS.ErrnoException;
  }
}

/** Replaces 0, and each port that is in use, with a free port. Ports are tested by binding, never by connecting. */
function availablePorts(wanted: readonly number[]): number[] {
  using held = new DisposableStack();
  const hold = (hostname: string, port: number) => {
    const listener = listen(hostname, port);
    if (!(listener instanceof Error)) held.defer(() => listener.stop(true));
    return listener;
  };
  // A server on "localhost" may have only the IPv6 address.
  const isFree = (port: number): boolean => {
    const other = hold("::1", port);
    const isTaken = other instanceof Error && other.code === "EADDRINUSE";
    return !isTaken && !(hold("127.0.0.1", port) instanceof Error);
  };
  return wanted
    .map((port) => (port !== 0 && isFree(port) ? port : undefined))
    .map((port) => {
      if (port !== undefined) return port;
      const listener = hold("127.0.0.1", 0);
      if (listener instanceof Error) throw new Error(`cannot listen on 127.0.0.1: ${listener.message}`);
      return listener.port;
    });
}

export class DemoCluster {
  readonly directory: string;
  readonly members: readonly DemoMember[];
  /** The requested client ports that were replaced by others. */
  readonly unavailablePorts: readonly number[];
  /** The winner of the latest election, while its process runs. */
  leader: DemoMember | undefined;
  onChange: (change: Change) => void = () => {};
  #term = 0;
  #isRemoved = false;

  /** Creates the directory, and starts nothing. */
  constructor(
    clientPorts: readonly number[],
    environment: Environment,
    names: readonly [string, string, string] = memberNames,
  ) {
    const wanted = memberNames.map((_, at) => clientPorts[at] ?? 0);
    const ports = availablePorts([...wanted, ...memberNames.map(() => 0)]);
    this.unavailablePorts = wanted.filter((port, at) => port !== 0 && port !== ports[at]);
    const parent = resolve(tmpdir());
    // The members' flags separate paths with commas.
    if (parent.includes(","))
      throw new Error(`the path ${parent} contains a comma; set TMPDIR to another directory`);
    const directory = (this.directory = mkdtempSync(join(parent, "keelson-demo-")));
    mkdirSync(this.backupDirectory);
    const peerUrls = ports.slice(memberNames.length).map((port) => `http://127.0.0.1:${port}`);
    const shared = [
      `--peers=${peerUrls.join()}`,
      // These limit the disk space of a demo that is left running.
      "--auto-compaction-retention=1h",
      "--backup-keep=last=6",
      "--backup-schedule=10m",
      "--backup-log-interval=5s",
      `--backup-to=${this.backupDirectory}`,
    ];
    this.members = names.map((name, at) => {
      const flags = [...shared, `--listen-peer-urls=${peerUrls[at]}`];
      return new DemoMember(name, { port: ports[at]!, directory, flags }, environment, this.#listener);
    });
  }

  readonly #listener: MemberListener = {
    elected: (member, term) => {
      // The members' logs are separate pipes, so an older election may be read last.
      if (term <= this.#term) return;
      [this.leader, this.#term] = [member, term];
      this.onChange({ event: "leader", member, term });
    },
    exited: (member, problem) => {
      if (this.leader === member) this.leader = undefined;
      this.onChange({ event: "stopped", member, problem });
    },
  };

  get backupDirectory(): string {
    return join(this.directory, "backups");
  }

  /** The members that serve clients. */
  get running(): DemoMember[] {
    return this.members.filter(({ isServing }) => isServing);
  }

  get hasQuorum(): boolean {
    return isMajority(this.running.length, this.members.length);
  }

  async start(members = this.members): Promise<void> {
    if (this.#isRemoved) return;
    await Promise.all(
      members.map(async (member) => {
        await member.start();
        this.onChange({ event: "started", member });
      }),
    );
  }

  /** Kills the members, because their data is deleted anyway. */
  async remove(): Promise<void> {
    this.#isRemoved = true;
    this.onChange = () => {};
    await Promise.all(this.members.map((member) => member.stop("SIGKILL")));
    rmSync(this.directory, { recursive: true, force: true, maxRetries: 5 });
  }
}
