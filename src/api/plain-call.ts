/** A call that did not arrive as an RPC: from REST, the console, or the member itself. */
import type { Idempotency } from "../base/domain/idempotency";
import type { Call } from "./call";
import { Cancelable } from "./cancelable";
import { type Caller, thisMember } from "./caller";
import type { Reservation } from "./memory-budget";

export class PlainCall extends Cancelable implements Call {
  memory: Reservation | undefined;

  constructor(
    readonly caller: Caller,
    readonly idempotency?: Idempotency,
    /** The underlying request. Its fields, such as the client address, are read only on demand. */
    private readonly request?: Pick<Call, "remote" | "confirm" | "userAgent" | "trace">,
  ) {
    super();
  }

  get trace(): Call["trace"] {
    return this.request?.trace;
  }

  get userAgent(): string | undefined {
    return this.request?.userAgent;
  }

  get confirm(): string | undefined {
    return this.request?.confirm;
  }

  get remote(): string | undefined {
    return this.request?.remote;
  }
}

/** The call context that this member passes when it uses its own services. It is never canceled. */
export const ownCall: Call = { caller: thisMember, canceled: false, onCancel() {} };
