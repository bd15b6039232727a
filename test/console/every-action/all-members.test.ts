/** The membership changes, under every disturbance. */
import { testRows } from "./driver";
import { memberRows } from "./rows/members";
import { World } from "./world";

testRows(new World("three"), memberRows);
