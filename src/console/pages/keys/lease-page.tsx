/** @jsxImportSource #console */
/** Code shared by the lease pages and the lock pages. */
import type { LeaseBrowser } from "../../../service/browse/lease-browser";
import type { Child } from "../../html";
import type { Page, PageContent, PageRequest, Section } from "../../page";
import { StaleNotice } from "./banners";

interface LeaseReading {
  readonly leases: LeaseBrowser;
  /** A warning that the page may be stale. Empty if this member has caught up with the leader's read index. */
  readonly staleNotice: Child;
  /** The remaining TTL of each lease in ms. Only the leader knows TTLs, so the result is empty without a leader. */
  timesOf(ids: bigint[]): ReturnType<LeaseBrowser["remainingMs"]>;
}

export function leasePage(
  path: string,
  section: Section,
  content: (request: PageRequest, reading: LeaseReading) => Promise<PageContent>,
): Page {
  return {
    path,
    memory: "large",
    section,
    permission: "user",
    live: true,
    async render(request) {
      const { browser } = request.services;
      const fresh = await browser.confirm();
      return content(request, {
        leases: browser.leases,
        staleNotice: !fresh && <StaleNotice request={request} />,
        timesOf: (ids) => browser.leases.remainingMs(fresh ? ids : []),
      });
    },
  };
}
