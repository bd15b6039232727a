/** Writes the reference pages of this folder. `npm run generate` runs this file. */
import { pageOf, pagePath } from "../base/text/reference-page";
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

for (const [name, page] of Object.entries(pages)) await Bun.write(pagePath(`${name}.md`), pageOf(page()));
