/** Decides when peers without the cluster secret are rejected. */
import { join } from "node:path";
import { messageOf } from "../../base/errors";
import { type ClusterId, hexId } from "../../base/ids";
import type { Logger } from "../../base/log";
import type { MemberWith } from "../../member/member";
import type { Disk } from "../../base/ports";

/**
 * They are accepted only while an existing cluster is being switched to managed mode. The replicated record alone cannot
 * tell: a new member has not applied it yet, and a restarted one may not have applied it again. So a file remembers it.
 */
export class SecretPolicy {
  #managedId: ClusterId | undefined;

  constructor(
    private readonly dataDirectory: string,
    private readonly disk: Disk,
    private readonly log: Logger,
  ) {}

  /** Call this before a member starts. `isManaged` is true if it was created in managed mode. */
  starting(clusterId: ClusterId, isManaged: boolean): void {
    if (this.disk.list(this.dataDirectory).includes(markerOf(clusterId))) this.#managedId = clusterId;
    else if (isManaged) this.#remember(clusterId);
  }

  isRequired(member: MemberWith<"membership"> | undefined): boolean {
    if (member === undefined || member.stopping || member.clusterId === this.#managedId) return true;
    if (member.managed.record === undefined) return false;
    this.#remember(member.clusterId);
    this.log.info("the cluster is managed; peers without the cluster secret are rejected from now on");
    return true;
  }

  #remember(clusterId: ClusterId): void {
    this.#managedId = clusterId;
    void this.#writeMarker(join(this.dataDirectory, markerOf(clusterId)));
  }

  async #writeMarker(path: string): Promise<void> {
    try {
      this.disk.open(path, "create").close();
      await this.disk.syncDirectoryLater(this.dataDirectory);
    } catch (error) {
      // A member must be able to run on a full disk. The next start tries again.
      this.log.warn("could not record that the cluster secret is required", {
        path,
        error: messageOf(error),
      });
    }
  }
}

function markerOf(clusterId: ClusterId): string {
  return `secret-required-${hexId(clusterId)}`;
}
