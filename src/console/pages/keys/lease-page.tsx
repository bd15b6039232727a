/** @jsxImportSource #console */
/** What the live pages of leases and locks share. */
import type { LeaseBrowser } from "../../../service/lease-browser";
import type { Child } from "../../html";
import type { Page, PageContent, PageRequest, Section } from "../../page";
import { StaleNotice } from "./banners";

interface LeaseReading {
  readonly leases: LeaseBrowser;
  /** Empty while a leader confirms this member's data. */
  readonly staleNotice: Child;
  /** The milliseconds that each lease has left. Only a leader knows them, so without one there are none. */
  timesOf(ids: bigint[]): ReturnType<LeaseBrowser["remainingMs"]>;
}

export function leasePage(
  path: string,
  section: Section,
  content: (request: PageRequest, reading: LeaseReading) => Promise<PageContent>,
): Page {
  return {
    path,
    section,
    permission: "user",
    live: true,
    async render(request) {
      const { browser } = request.services;
      const fresh = await browser.confirm(request.call);
      return content(request, {
        leases: browser.leases,
        staleNotice: !fresh && <StaleNotice request={request} />,
        timesOf: (ids) => browser.leases.remainingMs(fresh ? ids : [], request.call),
      });
    },
  };
}
