/** Writes the reference pages of this folder, and the thresholds of the alert rules. `npm run generate` runs this file. */
import { pageOf, pagePath } from "../base/text/reference-page";
import { alertRulesFrom } from "./alert-rules";
import { alertsPage } from "./alerts";
import { errorsPage } from "./errors";
import { formatsPage } from "./formats";
import { helmValuesPage } from "./helm-values";
import { limitsPage } from "./limits";
import { statesPage } from "./states";

const pages = {
  alerts: alertsPage,
  errors: errorsPage,
  formats: formatsPage,
  "helm-values": helmValuesPage,
  limits: limitsPage,
  states: statesPage,
};

const rules = Bun.file(`${import.meta.dir}/../deploy/monitoring/alerts.yaml`);
await rules.write(alertRulesFrom(await rules.text()));
for (const [name, page] of Object.entries(pages)) await Bun.write(pagePath(`${name}.md`), pageOf(page()));
