/**
 * The CORS header lists. They say which headers a page from an allowed origin (--cors) may send and read. Browsers
 * always allow a few more.
 */

/** The headers that etcd allows, and those that REST uses. */
const requestHeaders = [
  "accept",
  "content-type",
  "authorization",
  "content-encoding",
  "if-match",
  "if-none-match",
  "if-range",
  "range",
  "idempotency-key",
  "keelson-attended",
  "keelson-confirm",
  "keelson-identity",
  "last-event-id",
  "traceparent",
  "tracestate",
  "x-request-id",
];

const answerHeaders = [
  "accept-ranges",
  "content-disposition",
  "content-range",
  "etag",
  "keelson-create-revision",
  "keelson-lease",
  "keelson-mod-revision",
  "keelson-revision",
  "keelson-time",
  "keelson-version",
  "link",
  "location",
  "retry-after",
  "x-request-id",
];

export const corsHeaders: Readonly<Record<string, string>> = {
  "access-control-allow-headers": requestHeaders.join(", "),
  "access-control-allow-methods": "POST, GET, OPTIONS, PUT, DELETE",
  "access-control-expose-headers": answerHeaders.join(", "),
};
