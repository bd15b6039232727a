/** Tests every live page with an outage, an ended session and the browser's Back button. */
import { testViews } from "./every-action/live-driver";
import { views } from "./every-action/live-views";
import { World } from "./every-action/world";

testViews(new World("single"), views);
