/** The actions on sessions, users and roles, under every disturbance. */
import { testRows } from "./driver";
import { accessRows } from "./rows/access";
import { sessionRows } from "./rows/session";
import { World } from "./world";

testRows(new World("single"), { ...accessRows, ...sessionRows });
