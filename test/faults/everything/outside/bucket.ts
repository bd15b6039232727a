/** The faults of the bucket, in front of the S3 mock. */
import { forward, HttpFront, type Reply, textReply } from "./front";
import { marker } from "./marker";
import type { Trouble } from "./trouble";

const errorReply = (status: number, code: string): Reply =>
  textReply(status, `<Error><Code>${code}</Code><Message>${marker("BucketMessage")}</Message></Error>`);

const failures = [
  errorReply(503, "SlowDown"),
  errorReply(500, marker("BucketCode")),
  textReply(502, `<html><body>${marker("BucketProxy")}</body></html>`),
];

/** `root` is the path of the bucket at `origin`. While it is out of date, new objects are neither found nor listed. */
export function bucketFront(trouble: Trouble, origin: string, root: string): HttpFront {
  const createdAtMs = new Map<string, number>();
  return new HttpFront(trouble, {
    failures,
    async answer(question, passage) {
      const isMissed = (key: string): boolean => passage.misses(createdAtMs.get(key) ?? 0);
      const key = decodeURIComponent(new URL(question.target, origin).pathname.slice(root.length + 1));
      const isRead = question.method === "GET";
      if (isRead && isMissed(key)) return errorReply(404, "NoSuchKey");
      const reply = await forward(origin, question);
      if (!isRead && !createdAtMs.has(key)) createdAtMs.set(key, Date.now());
      if (!isRead || key !== "") return reply;
      const listing = reply.body
        .toString()
        .replaceAll(/<Contents>.*?<Key>(.*?)<\/Key>.*?<\/Contents>/gs, (entry, listed: string) =>
          isMissed(listed) ? "" : entry,
        );
      return { ...reply, body: Buffer.from(listing) };
    },
  });
}
