/**
 * Deduplicates form submissions. Each form that this process renders gets an id. Resubmitting a form with the same
 * input returns the response of the first run.
 */
import { randomBytes } from "node:crypto";
import type { Answer } from "../../api/http/answer";
import { Problem } from "../../api/http/problem";
import { StoreError } from "../../base/errors";

const runsMax = 4_096;

export interface Response {
  readonly answer: Answer;
  /** False if the action has only shown a page, for example a conflict. The form may then run again. */
  readonly isDone: boolean;
}

export class SentForms {
  readonly #prefix: string;
  readonly #runs = new Map<string, { readonly serial: number; readonly response: Promise<Response> }>();
  #lastSerial = 0;
  /** The highest serial number of an evicted run. Forms up to it may have run without a record. */
  #forgottenSerial = 0;

  /** Form ids start with `ownPrefix`, so that other members forward submissions to this member. */
  constructor(ownPrefix: string) {
    this.#prefix = `${ownPrefix}-${randomBytes(6).toHex()}-`;
  }

  newId(): string {
    return this.#prefix + ++this.#lastSerial;
  }

  /** Whether this process can tell if the form with this id has already been submitted. */
  knows(id: string): boolean {
    return this.#serialOf(id) > this.#forgottenSerial;
  }

  /** The response to an earlier run. `key` identifies the form with its input. */
  find(key: string): Promise<Response> | undefined {
    return this.#runs.get(key)?.response;
  }

  /** Remembers a run, unless it turns out to have changed nothing. */
  async track(id: string, key: string, response: Promise<Response>): Promise<Response> {
    this.#runs.set(key, { serial: this.#serialOf(id), response });
    for (const [oldest, { serial }] of this.#runs) {
      if (this.#runs.size <= runsMax) break;
      this.#forgottenSerial = Math.max(this.#forgottenSerial, serial);
      this.#runs.delete(oldest);
    }
    try {
      if (!(await response).isDone) this.#runs.delete(key);
    } catch (error) {
      if ((error instanceof Problem || error instanceof StoreError) && error.definite) this.#runs.delete(key);
    }
    return response;
  }

  #serialOf(id: string): number {
    return id.startsWith(this.#prefix) ? Number(id.slice(this.#prefix.length)) || 0 : 0;
  }
}
