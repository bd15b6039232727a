/** Sums up the requests of one time period by method, client, prefix and key. */
import { groupOf } from "./key-span";
import {
  reportRowsMax,
  type Row,
  type SlowRequest,
  type Subject,
  type TableName,
  tableNames,
} from "./report";

export function emptyRow(of: Subject = {}): Row {
  return {
    of,
    requests: 0,
    samples: 0,
    writes: 0,
    failed: 0,
    found: 0,
    bytes: 0,
    busyMs: 0,
    timed: 0,
    totalMs: 0,
    longestMs: 0,
  };
}

/** Adds the counters of `row` to `sum`, multiplied by `times`. `samples` and `longestMs` are not multiplied. */
export function addRow(sum: Row, row: Row, times = 1): void {
  sum.requests += row.requests * times;
  sum.samples += row.samples;
  sum.variance = (sum.variance ?? 0) + (row.variance ?? 0) + times * (times - 1);
  sum.writes += row.writes * times;
  sum.failed += row.failed * times;
  sum.found += row.found * times;
  sum.bytes += row.bytes * times;
  sum.busyMs += row.busyMs * times;
  sum.timed += row.timed * times;
  sum.totalMs += row.totalMs * times;
  if (row.longestMs > sum.longestMs) sum.longestMs = row.longestMs;
}

const byRequests = (a: Row, b: Row): number => b.requests - a.requests;
export const byBusyTime = (a: Row, b: Row): number => b.busyMs - a.busyMs;

/**
 * Selects the top `rowsMax` rows: two thirds by request count, and the rest by `busyMs`. The count alone would mislead,
 * because a few large range reads can cost more than thousands of puts.
 */
export function leading<Kept extends Row>(rows: Iterable<Kept>, rowsMax: number): Kept[] {
  const sorted = [...rows].sort(byRequests);
  if (sorted.length <= rowsMax) return sorted;
  const costly = sorted.splice(Math.ceil((rowsMax * 2) / 3)).sort(byBusyTime);
  return [...sorted, ...costly.slice(0, rowsMax - sorted.length).sort(byRequests)];
}

/** The slowest requests, the slowest first. */
export function slowest(requests: readonly SlowRequest[]): SlowRequest[] {
  return requests.toSorted((a, b) => b.durationMs - a.durationMs).slice(0, reportRowsMax);
}

export class Tally {
  readonly total = emptyRow();
  readonly tables: Record<TableName, Map<string, Row>> = {
    methods: new Map(),
    clients: new Map(),
    prefixes: new Map(),
    keys: new Map(),
    loads: new Map(),
    errors: new Map(),
    causes: new Map(),
  };
  slowRequests: SlowRequest[] = [];
  slowCount = 0;
  /** An upper bound on the requests that are missing from a key's count because its rows were dropped. */
  droppedKeyRequests = 0;

  /** Adds one sampled request, which represents `weight` requests. */
  addSample(sample: Row, weight: number): void {
    const { method = "", client = "", user = "", agent = "", key, isPrefix } = sample.of;
    const { methods, clients, prefixes, keys, loads } = this.tables;
    const add = (table: Map<string, Row>, id: string, of: Subject): void =>
      addRow(rowIn(table, id, of), sample, weight);
    const who = `${client} ${agent} ${user.length} ${user}`;
    addRow(this.total, sample, weight);
    add(methods, method, { method });
    add(clients, who, { client, user, agent });
    if (key === undefined) return add(loads, `${method} ${who}`, sample.of);
    const group = groupOf(key);
    add(prefixes, group, { key: group, isPrefix: true });
    if (isPrefix === true) return add(loads, `${method} ${who}*${key}`, sample.of);
    add(keys, key, { key });
    add(loads, `${method} ${who}=${group}`, {
      method,
      client,
      user,
      agent,
      key: group,
      isPrefix: true,
      oneByOne: true,
    });
  }

  /** Adds `count` errors. `of` has their cause and their client. */
  addErrors(
    of: Pick<Subject, "client" | "user" | "agent"> & { readonly cause: string },
    count: number,
  ): void {
    const row = { ...emptyRow(), requests: count, samples: count, failed: count };
    addRow(rowIn(this.tables.errors, JSON.stringify(of), of), row);
    addRow(rowIn(this.tables.causes, of.cause, { cause: of.cause }), row);
  }

  add(other: Tally): void {
    addRow(this.total, other.total);
    this.droppedKeyRequests += other.droppedKeyRequests;
    for (const name of tableNames) {
      for (const [id, row] of other.tables[name]) addRow(rowIn(this.tables[name], id, row.of), row);
    }
    this.addSlow(other.slowRequests, other.slowCount);
  }

  addSlow(requests: readonly SlowRequest[], count: number): void {
    this.slowCount += count;
    if (requests.length > 0) this.slowRequests = slowest([...this.slowRequests, ...requests]);
  }

  /** Shrinks each table that has more than `rowsMax` rows to its top `keptMax` rows. `total` is not affected. */
  trim(keptMax: number, rowsMax = keptMax): void {
    for (const name of tableNames) {
      const table = this.tables[name];
      if (table.size <= rowsMax) continue;
      const kept = new Set(leading(table.values(), keptMax));
      const shorter = new Map<string, Row>();
      let dropped = 0;
      for (const [id, row] of table) {
        if (kept.has(row)) shorter.set(id, row);
        else dropped = Math.max(dropped, row.requests);
      }
      if (name === "keys") this.droppedKeyRequests += dropped;
      this.tables[name] = shorter;
    }
  }
}

function rowIn(table: Map<string, Row>, id: string, of: Subject): Row {
  let row = table.get(id);
  if (row === undefined) table.set(id, (row = emptyRow(of)));
  return row;
}
