import { isolatedTest } from "../containers/isolation";
import { installTools, runSteps } from "./steps";

isolatedTest(
  import.meta.path,
  "a release survives failures, scaling and the loss of all volumes",
  () => runSteps({ isFull: false }),
  installTools,
);
