/** The part of the matrix that CI runs: a confirmation after a preview, and a live page. */
import { testRows } from "./driver";
import { testViews } from "./live-driver";
import { views } from "./live-views";
import { keyRows } from "./rows/keys";
import { World } from "./world";

const world = new World("single");
testRows(world, { "/txn/run": keyRows["/txn/run"]! });
testViews(world, { "/keys": views["/keys"]! });
