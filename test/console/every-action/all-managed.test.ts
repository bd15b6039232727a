/** The actions and the live page of managed mode, under every disturbance. */
import { testRows } from "./driver";
import { testViews } from "./live-driver";
import { managedViews } from "./live-views";
import { managedRows } from "./rows/members";
import { World } from "./world";

const world = new World("managed");
testRows(world, managedRows);
testViews(world, managedViews);
