/** `npm run check` evaluates the lines after `@ts-expect-error`: it fails if one of them has no error. */
import { expect, test } from "bun:test";
import { Remote } from "./inspect/remote";
import type { JobResultOf } from "./rest-job";
import { sendRequest } from "./rest-request";

test("the method and the path determine which fields a command may read", async () => {
  await using server = Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    fetch: () => Response.json({ name: "a", more: false, state: "done", result: { members: ["m1"] } }),
  });
  const remote = new Remote({ endpoints: [server.url.origin] }, 60_000, true);
  const name: string = "a";

  const moment = (await sendRequest(remote, { method: "PUT", path: `/moments/${name}` })).body!;
  const page = (await sendRequest(remote, { method: "GET", path: `/moments/${name}/keys?limit=${name}` }))
    .body!;
  expect([moment.name, page.more]).toEqual(["a", false]);
  // @ts-expect-error The field is misspelled.
  expect(moment.nmae).toBeUndefined();
  // @ts-expect-error The field belongs to another operation, whose path starts in the same way.
  expect(page.until).toBeUndefined();

  const job = (await sendRequest(remote, { method: "POST", path: "/maintenance/rotate-data-keys" })).body!;
  const result: JobResultOf<"/maintenance/rotate-data-keys"> = job.result!;
  expect(result.members).toEqual(["m1"]);
  // @ts-expect-error The field belongs to the result of another job.
  expect(result.revision).toBeUndefined();
  // @ts-expect-error The state is misspelled.
  expect(job.state === "cancelled").toBe(false);

  // @ts-expect-error The path does not exist.
  await sendRequest(remote, { method: "GET", path: "/momnets" });
  // @ts-expect-error The path does not exist, although a parameter could end with the misspelled part.
  await sendRequest(remote, { method: "PUT", path: `/moments/${name}/untill` });
  // @ts-expect-error The path has no such method.
  await sendRequest(remote, { method: "DELETE", path: "/overview" });
});
