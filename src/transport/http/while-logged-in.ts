/** Stops a download when the login that requested it ends. */
import type { Caller } from "../../api/caller";
import { refuse } from "../../base/errors";
import type { BodyWriter } from "./answer";

/** Returns a writer that throws once the caller's password has changed or its user was deleted. */
export function whileLoggedIn(writer: BodyWriter, caller: Caller): BodyWriter {
  if (caller.kind !== "user") return writer;
  return {
    write(piece) {
      if (caller.hasBadToken === true) throw refuse("invalidAuthToken");
      return writer.write(piece);
    },
    drained: () => writer.drained(),
    get over() {
      return writer.over;
    },
  };
}
