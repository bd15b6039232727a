/** Collects work during one turn of the event loop and does it at the end of the turn, for all connections. */
import type { TurnEnded } from "../../proto/http2/output";

let due: TurnEnded[] = [];
let dueLast: TurnEnded[] = [];
let scheduled = false;

/**
 * Calls `turnEnded` once the events of this turn are handled. Must
 * not be called twice in one turn for the same object.
 */
export function atEndOfTurn(one: TurnEnded): void {
  (one.last === true ? dueLast : due).push(one);
  if (scheduled) return;
  scheduled = true;
  setImmediate(endTurn);
}

function endTurn(): void {
  const now = due;
  const nowLast = dueLast;
  due = [];
  dueLast = [];
  scheduled = false;
  for (const one of now) one.turnEnded();
  for (const one of nowLast) one.turnEnded();
}
