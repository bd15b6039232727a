/** Stops a download when the login that requested it ends. */
import type { BodyWriter } from "../../../api/http/answer";

/** Returns a writer that calls `check` before each piece. `check` throws once the caller may not continue. */
export function whileLoggedIn(writer: BodyWriter, check: () => void): BodyWriter {
  return {
    write(piece) {
      check();
      return writer.write(piece);
    },
    drained: () => writer.drained(),
    get over() {
      return writer.over;
    },
  };
}
