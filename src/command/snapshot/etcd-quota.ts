/** etcd does not compress, so a store that fits Keelson's quota may exceed the same quota there. */
import { quotaBytesDefault } from "../../base/limits";
import { bytesOf, written } from "../../base/text/format";

const gibibyte = 1024 ** 3;
/** etcd needs space for the history between two compactions too. */
const headroom = 1.25;

/** Returns a warning if etcd would refuse writes with a database of this size and its default quota. */
export function etcdQuotaWarning(databaseBytes: number): string | undefined {
  if (databaseBytes <= quotaBytesDefault) return undefined;
  const quotaBytes = Math.ceil((headroom * databaseBytes) / gibibyte) * gibibyte;
  return (
    `the data is ${written(bytesOf(databaseBytes))} uncompressed, which exceeds the default quota of 2 GiB: ` +
    `to use it with etcd, pass --quota-backend-bytes=${quotaBytes} or more`
  );
}
