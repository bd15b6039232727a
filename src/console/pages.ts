/** The lists of all pages and actions of the console. */
import { login } from "./login";
import type { Action, Page } from "./page";
import { backupActions, backupPages } from "./pages/backups/all";
import { doctor } from "./pages/doctor";
import { helpPages } from "./pages/help";
import { keyActions, keyPages } from "./pages/keys/all";
import { labelActions, labelPage } from "./pages/label";
import { member } from "./pages/member";
import { members } from "./pages/members";
import { membershipActions, membershipPages } from "./pages/membership";
import { activity } from "./pages/activity";
import { metrics } from "./pages/metrics";
import { overview } from "./pages/overview";
import { momentActions, momentPages } from "./pages/moments/moment";
import { protectedActions, protectedPage } from "./pages/protected";
import { quotaActions, quotaPage } from "./pages/quotas/edit";
import { quotasPage } from "./pages/quotas/list";
import { maintenanceActions, maintenancePages } from "./pages/space/maintenance";
import { spacePage } from "./pages/space/space";
import { endRollback, rollbacksPage } from "./pages/rollbacks";
import { restoreActions, restorePages } from "./pages/restore/all";
import { snapshotActions, snapshotPages } from "./pages/snapshots";
import { chooseTheme } from "./theme";
import { chooseZone } from "./time-zone";
import { accessActions, accessPages } from "./pages/access/all";
import { clearScript, script } from "./pages/script";

export const pages: readonly Page[] = [
  overview,
  members,
  ...membershipPages,
  member,
  ...keyPages,
  rollbacksPage,
  protectedPage,
  ...momentPages,
  spacePage,
  quotasPage,
  quotaPage,
  ...maintenancePages,
  ...snapshotPages,
  ...backupPages,
  ...restorePages,
  activity,
  metrics,
  doctor,
  ...accessPages,
  labelPage,
  script,
  ...helpPages,
  login,
];

/** Placeholders for the login and logout actions, which `sign-in.ts` handles. */
const session: readonly Action[] = ["/login", "/logout"].map((path) => ({
  path,
  memory: "small",
  section: "overview",
  permission: "open",
  run: () => ({ kind: "done", to: "/ui/" }),
}));

export const actions: readonly Action[] = [
  chooseTheme,
  chooseZone,
  ...labelActions,
  ...membershipActions,
  ...session,
  ...accessActions,
  clearScript,
  ...keyActions,
  endRollback,
  ...protectedActions,
  ...momentActions,
  ...quotaActions,
  ...maintenanceActions,
  ...snapshotActions,
  ...backupActions,
  ...restoreActions,
];
