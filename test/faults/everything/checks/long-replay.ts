/** Keeps the current backups and all of the later log, which retention would remove, and compares their restore with the cluster. */
import { mkdirSync, mkdtempSync, writeFileSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { decodeManifest, encodeManifest } from "../../../../src/backup/manifest";
import { decodeSegment, parseSegmentName } from "../../../../src/backup/segment";
import { readIdentityFile } from "../../../../src/base/crypto/age/keys";
import { decryptBytes } from "../../../../src/base/crypto/age/stream";
import { decodeCommand } from "../../../../src/member/requests/command-codec";
import type { Command } from "../../../../src/proto/gen/keelson/command_pb";
import type { DestinationJson } from "../schedule";
import type { World } from "../world";

/**
 * Recording the new backup advances `record_version`, and each restore writes its own `lineage`, `row-form` and
 * dictionaries. The same writers have several encodings, so they are compared with their keys.
 */
const query = `SELECT 'key ' || key AS name,
    json_array(value, create_revision, mod_revision, version, lease, writer, client) AS value FROM keys
  UNION ALL SELECT 'lease ' || id, ttl FROM leases
  UNION ALL SELECT 'result ' || hex(key), hex(result) FROM kept_results
  UNION ALL SELECT 'revisions', json_array(revision, compacted_revision) FROM store
  UNION ALL SELECT name, value FROM settings WHERE name NOT IN ('record_version', 'lineage', 'row-form')
    AND name NOT LIKE '~writers:%' AND name NOT LIKE '~dictionary:%'`;

/** Encrypted rows could not be compared, so the copied manifest must not demand a master key for its restore. */
function withoutMasterKey(name: string, manifest: Buffer): Buffer {
  const backup = decodeManifest(name, manifest);
  delete backup.encryption?.isEncryptedAtRest;
  return encodeManifest(backup);
}

export class LongReplay {
  /** What has been archived since this object was created. */
  readonly operations: Command["operation"][] = [];
  readonly #work: string;
  readonly #copied = new Set<string>();
  #isFollowing = true;

  constructor(
    private readonly world: World,
    private readonly start: DestinationJson,
  ) {
    this.#work = mkdtempSync(join(world.directory, "replay-"));
    // If a leader died before it recorded its last backup, the status names an older one, from which the log may have a gap.
    for (const name of world.destinations.names(start.destination))
      if (name.includes(`Z-${start.series}-`)) this.#copy("old", name);
    this.#copy("old", `log-${start.series}/`);
    world.journal.repeat(300, () => (this.#isFollowing ? this.#follow() : undefined));
  }

  async #follow(): Promise<void> {
    const identities = readIdentityFile(this.world.secrets.identitiesFile);
    for (const [name, bytes] of this.#copy("old", `log-${this.start.series}/`)) {
      const segment = parseSegmentName(this.start.series!, basename(name));
      if (segment === undefined) continue;
      for (const { data } of await decodeSegment(segment, await decryptBytes(bytes, identities)))
        if (data.length > 0) this.operations.push(decodeCommand(data).operation);
    }
  }

  /** Compares the replayed state with a new backup, so the clients must have stopped. Returns its rows by name. */
  async compare(): Promise<Map<string, string>> {
    const { journal, operator, schedule } = this.world;
    await journal.until("a backup is taken", () => operator.runJob("/backups"));
    const { newest } = (await schedule.archived()).find((one) => one.destination === this.start.destination)!;
    this.#isFollowing = false;
    await this.#follow();
    this.#copy("new", `${newest!.name}.`);
    const [replayed, live] = await Promise.all([this.#restore("old"), this.#restore("new")]);
    const names = [...new Set([...replayed.keys(), ...live.keys()])];
    const problems = names
      .filter((name) => replayed.get(name) !== live.get(name))
      .map((name) => `${name} is ${replayed.get(name)}, but the cluster has ${live.get(name)}`);
    journal.check("a year of log restores", problems.slice(0, 5), names.length);
    return replayed;
  }

  #copy(folder: string, prefix: string): Map<string, Buffer> {
    const { destinations } = this.world;
    const files = new Map<string, Buffer>();
    for (const name of destinations.names(this.start.destination)) {
      if (!name.startsWith(prefix) || this.#copied.has(name)) continue;
      const bytes = destinations.read(this.start.destination, name);
      if (bytes === undefined) continue;
      const path = join(this.#work, folder, name);
      mkdirSync(dirname(path), { recursive: true });
      writeFileSync(path, /^\d.*\.json$/.test(name) ? withoutMasterKey(name, bytes) : bytes);
      this.#copied.add(name);
      files.set(name, bytes);
    }
    return files;
  }

  async #restore(folder: string): Promise<Map<string, string>> {
    const { operator, secrets } = this.world;
    const source = join(this.#work, folder);
    const flags = [`--data-dir=${source}-data`, "--bump-revision=0", `--identity=${secrets.identitiesFile}`];
    let result = await operator.keelson("snapshot", "restore", source, ...flags);
    if (result.code === 0) result = await operator.keelson("sql", `${source}-data`, "-w", "json", query);
    if (result.code !== 0) throw new Error(`cannot restore ${source}: ${result.stderr.trim()}`);
    const rows = JSON.parse(result.stdout) as { name: string; value: unknown }[];
    return new Map(rows.map(({ name, value }) => [name, String(value)]));
  }
}
