/** Fair scheduling in the simulator: in some runs the ordinary load saturates the members, and comes from several flows. */
import type { Call } from "../../src/api/call";
import { nobody } from "../../src/api/caller";
import { ownCall, PlainCall } from "../../src/api/plain-call";
import { SeededRng } from "../../src/base/rng";
import { Trace } from "../../src/base/trace";
import type { SimulationOptions } from "./options";

type Run = Pick<SimulationOptions, "seed" | "users">;

/** The clients of a saturated run are anonymous, so such a run has no users. */
export function schedulingOf({ seed, users }: Run): "off" | "on" | "saturated" {
  const draw = new SeededRng(seed).fork(28_814).below(8);
  if (draw === 0) return "off";
  return draw <= 2 && !users ? "saturated" : "on";
}

/** With this factor, one write fills the smallest window, two reads fill a turn, and a flush sends one response. */
export const costFactorOf = (run: Run): number => (schedulingOf(run) === "saturated" ? 200 : 1);

/** In a saturated run, one address sends 70 % of the requests and three others share the rest. */
export function callsOf(run: Run): (operation: { readonly number: number }) => Call {
  if (schedulingOf(run) !== "saturated") return () => ownCall;
  return ({ number }) =>
    new PlainCall(nobody, undefined, {
      remote: `192.0.2.${Math.max(6, number % 10)}:1`,
      trace: new Trace(0, () => 0),
    });
}
