/** The declarations of `get`, `put` and `del`. `txn` also parses its requests with them. */
import { boolean, text } from "../../config/flag-types";
import type { Command } from "../framework/command-line";
import { flag } from "../framework/flag";
import { int64 } from "./common";
import { del, get, put } from "./keys";
import { inSession } from "./session";

export const prefix = flag(boolean, "all keys that begin with the key");
export const rangeFlags = { prefix, "from-key": flag(boolean, "all keys from the key on") };
export const previous = flag(boolean, "also print what was there before");
export const consistency = flag(text, "linearizable, or serializable and maybe stale", {
  fallback: "l",
  offer: ["l", "s"],
});
export const confirm = flag(text, "a protected prefix that may be deleted", { offer: "key", repeats: true });

export const keyCommands: Readonly<Record<string, Command>> = {
  get: {
    summary: "print a key, or a range of keys",
    usage: "<key> [range_end]",
    offers: ["key", "key"],
    examples: ["% app/colour", "% app/ --prefix --keys-only", "% app/colour --rev 7 -w json"],
    flags: {
      ...rangeFlags,
      rev: flag(int64, "read at this revision"),
      limit: flag(int64, "at most so many keys"),
      "keys-only": flag(boolean, "leave the values out"),
      "print-value-only": flag(boolean, "leave the keys out"),
      "count-only": flag(boolean, "only count; needs -w fields"),
      "sort-by": flag(text, "what to sort by", { offer: ["CREATE", "KEY", "MODIFY", "VALUE", "VERSION"] }),
      order: flag(text, "direction", { offer: ["ASCEND", "DESCEND"] }),
      consistency,
      "min-create-rev": flag(int64, "keys created at this revision or later"),
      "max-create-rev": flag(int64, "keys created at this revision or earlier"),
      "min-mod-rev": flag(int64, "keys last changed at this revision or later"),
      "max-mod-rev": flag(int64, "keys last changed at this revision or earlier"),
      stream: flag(boolean, "no effect: keys are always printed as they arrive"),
    },
    run: inSession(get),
  },
  put: {
    summary: "write a key",
    usage: "<key> [value]",
    details: "Without a value, it is read from standard input.",
    offers: ["key"],
    examples: ["% app/colour blue", "% app/config < config.json", "% -- app/offset -5"],
    flags: {
      lease: flag(text, "the key ends with this lease", { fallback: "0", offer: "lease" }),
      "prev-kv": previous,
      "ignore-value": flag(boolean, "keep the key's value"),
      "ignore-lease": flag(boolean, "keep the key's lease"),
    },
    run: inSession(put),
  },
  del: {
    summary: "delete a key, or a range of keys",
    usage: "<key> [range_end]",
    offers: ["key", "key"],
    examples: ["% app/colour", "% app/ --prefix"],
    flags: {
      ...rangeFlags,
      "prev-kv": previous,
      range: flag(boolean, "with range_end: do not wait two seconds first"),
      confirm,
    },
    run: inSession(del),
  },
};
