/** An S3 server in memory, on loopback. It enforces rules of other stores that MinIO does not have. */
import { createHash } from "node:crypto";

interface MockOptions {
  /** Refuses bucket names in the path. */
  readonly virtualHostOnly?: boolean;
  /** The path below which the server answers. */
  readonly basePath?: string;
  readonly tls?: { readonly cert: string; readonly key: string };
  /** The number of keys in one page of a listing. */
  readonly pageKeys?: number;
  /** May delay a request, or answer it in place of the server. */
  readonly intercept?: (request: Request, url: URL) => Response | undefined | Promise<Response | undefined>;
}

const uploadId = "a+b/c=d e==";

export function s3Error(status: number, code: string, headers: Record<string, string> = {}): Response {
  return new Response(`<Error><Code>${code}</Code></Error>`, { status, headers });
}

function download(object: Buffer | undefined, range: string | null): Response {
  if (object === undefined) return s3Error(404, "NoSuchKey");
  const etag = `"${Bun.MD5.hash(object, "hex")}"`;
  if (range === null) return new Response(object, { headers: { etag } });
  const from = Number(/\d+/.exec(range));
  if (from >= object.length) return s3Error(416, "InvalidRange");
  const headers = { etag, "content-range": `bytes ${from}-${object.length - 1}/${object.length}` };
  return new Response(object.subarray(from), { status: 206, headers });
}

/** The bucket is "backups". Like a bucket with Object Lock at Amazon, it requires a checksum with each upload. */
export function startS3Mock({
  virtualHostOnly = false,
  basePath = "",
  pageKeys = 2,
  tls,
  intercept,
}: MockOptions = {}) {
  const objects = new Map<string, Buffer>();
  const parts = new Map<string, Buffer>();
  const requests: Request[] = [];
  const xml = (content: Parameters<typeof Bun.XML.stringify>[0]) => new Response(Bun.XML.stringify(content));

  function list(query: URLSearchParams): Response {
    const from = Number((query.get("continuation-token") ?? "+/=0").replace("+/=", ""));
    const keys = [...objects.keys()].filter((key) => key.startsWith(query.get("prefix")!)).sort();
    const Contents = keys
      .slice(from, from + pageKeys)
      .map((Key) => ({ Key, Size: String(objects.get(Key)!.length) }));
    const IsTruncated = String(from + pageKeys < keys.length);
    return xml({
      ListBucketResult: { Contents, IsTruncated, NextContinuationToken: `+/=${from + pageKeys}` },
    });
  }

  function answer(
    { method, headers }: Request,
    { hostname, pathname, searchParams: query }: URL,
    body: Buffer,
  ): Response {
    if (virtualHostOnly && !hostname.startsWith("backups."))
      return s3Error(403, "SecondLevelDomainForbidden");
    const root = virtualHostOnly ? basePath : `${basePath}/backups`;
    if (!pathname.startsWith(root)) return s3Error(404, "NoSuchBucket");
    const key = decodeURIComponent(pathname.slice(root.length + 1));
    if (key === "") return list(query);
    if (method === "GET") return download(objects.get(key), headers.get("range"));
    if (query.has("uploads")) return xml({ InitiateMultipartUploadResult: { UploadId: uploadId } });
    const isMultipart = query.has("uploadId");
    if (isMultipart && query.get("uploadId") !== uploadId) return s3Error(404, "NoSuchUpload");
    if (method === "DELETE") {
      if (isMultipart) parts.clear();
      else if (!objects.delete(key)) return s3Error(404, "NoSuchKey");
      return new Response(null, { status: 204 });
    }
    if (method === "POST") {
      const listed = [...body.toString().matchAll(/<PartNumber>(\d+)</g)];
      objects.set(key, Buffer.concat(listed.map(([, number]) => parts.get(number!)!)));
      parts.clear();
      return xml({ CompleteMultipartUploadResult: { Key: key } });
    }
    const md5 = createHash("md5").update(body).digest();
    if (headers.get("content-md5") !== md5.toString("base64")) return s3Error(400, "InvalidRequest");
    if (isMultipart) parts.set(query.get("partNumber")!, body);
    else objects.set(key, body);
    return new Response(null, { headers: { etag: `"${md5.toString("hex")}"` } });
  }

  const server = Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    ...(tls && { tls }),
    async fetch(request) {
      const url = new URL(request.url);
      const body = Buffer.from(await request.arrayBuffer());
      requests.push(request);
      return (await intercept?.(request, url)) ?? answer(request, url, body);
    },
  });
  return {
    endpoint: server.url.origin + basePath,
    objects,
    parts,
    requests,
    [Symbol.dispose]: () => void server.stop(true),
  };
}
