/** A single member in virtual time that saves its key index however small its database is. */
import { create } from "@bufbuild/protobuf";
import { memberDefaults, World } from "../../../test/sim/world";
import { CompactionRequestSchema, PutRequestSchema } from "../../proto/gen/etcd/rpc_pb";
import type { Member } from "../member";
import type { MemberBounds } from "../options";

export class SavingMember {
  readonly world: World;
  member!: Member;
  #writes = 0;

  constructor(
    seed = 1,
    private readonly bounds: Partial<MemberBounds> = {},
  ) {
    this.world = new World(seed);
    this.open();
    this.ready();
  }

  /** Starts the member. It has applied no entry yet when this returns. */
  open(): void {
    const savedIndex = { databaseBytesMin: 0, rewriteChangesMin: 100, copyBlockBytes: 40, copyPauseMs: 30 };
    this.member = this.world.open({
      compactionBatchRows: 10,
      bounds: { ...memberDefaults.bounds, savedIndex, ...this.bounds },
    });
  }

  ready(): void {
    this.world.clock.settle(this.member.ready());
  }

  get startedFromIndex(): boolean {
    return this.member.state.replayedIndexChanges !== undefined;
  }

  get indexFiles(): string[] {
    const names = this.world.disk.list("/data/state-1").filter((name) => name.startsWith("index-"));
    return names.map((name) => `/data/state-1/${name}`);
  }

  get messages(): string[] {
    return this.world.logged.map(({ message }) => message);
  }

  /** Overwrites `puts` of `keys` keys, and starts to compact. */
  write(puts = 10, keys = 30): void {
    const { world, member } = this;
    const writes = Array.from({ length: puts }, () => {
      const key = Buffer.from(`k${(this.#writes++ * 7) % keys}`);
      return member.write({ case: "put", value: create(PutRequestSchema, { key, value: key }) });
    });
    world.clock.settle(Promise.all(writes));
    const value = create(CompactionRequestSchema, { revision: BigInt(member.state.revision - 1) });
    world.clock.settle(member.write({ case: "compaction", value }));
  }

  /** Writes and compacts for this long. */
  work(durationMs: number): void {
    for (let left = durationMs; left > 0; left -= 50) {
      this.write();
      this.world.clock.run(50);
    }
  }

  /** Waits until the index is saved and all work is committed. */
  settle(): void {
    this.world.clock.run(4_000);
  }
}
