/** Puts watchers with the same interest into one group, and finds the groups that watch a key. */
import { type Interest, interestName } from "./interest";
import { IntervalIndex } from "./interval-index";
import { Group } from "./stream";

export class GroupIndex {
  readonly #groups = new Map<string, Group>();
  /** The watcher groups that watch a single key instead of a range, indexed by the watched key. */
  readonly #exact = new Map<string, Group[]>();
  readonly #ranges = new IntervalIndex<Group>();

  get hasRanges(): boolean {
    return this.#ranges.size > 0;
  }

  all(): Iterable<Group> {
    return this.#groups.values();
  }

  /** Returns the groups that watch only this key. */
  ofSingleKey(key: string): readonly Group[] | undefined {
    return this.#exact.get(key);
  }

  /** Calls `visit` for each group whose range contains `key`. */
  visitRanges(key: string, visit: (group: Group) => void): void {
    this.#ranges.stab(key, visit);
  }

  /** Returns the group for a new watcher, and counts the watcher as its member. */
  join(interest: Interest): Group {
    const name = interestName(interest);
    let group = this.#groups.get(name);
    if (group === undefined) {
      group = new Group(name, interest);
      this.#insert(group);
    }
    group.members++;
    return group;
  }

  /** A group is removed when its last member leaves. */
  leave(group: Group): void {
    group.members--;
    if (group.members <= 0) this.#remove(group);
  }

  #insert(group: Group): void {
    const { start, end } = group.interest;
    this.#groups.set(group.name, group);
    if (end !== undefined) {
      this.#ranges.insert(start, end, group);
      return;
    }
    const others = this.#exact.get(start);
    if (others === undefined) this.#exact.set(start, [group]);
    else others.push(group);
  }

  #remove(group: Group): void {
    const { start, end } = group.interest;
    this.#groups.delete(group.name);
    if (end !== undefined) {
      this.#ranges.remove(start, end, group);
      return;
    }
    const rest = this.#exact.get(start)!.filter((other) => other !== group);
    if (rest.length === 0) this.#exact.delete(start);
    else this.#exact.set(start, rest);
  }
}
