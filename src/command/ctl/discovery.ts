/** `--discovery-srv`: the endpoints from the SRV records of a domain. */
import { serviceRecords } from "../../client/names";
import { complain } from "../framework/output";
import type { CommandLine } from "../framework/command-line";

/** Returns the discovered URLs, separated by commas. Throws when there is no usable SRV record. */
export async function discoverEndpoints(line: CommandLine, lookUp = serviceRecords): Promise<string> {
  const suffix = line.text("discovery-srv-name");
  const serviceOf = (scheme: string) =>
    `_etcd-client${scheme === "https" ? "-ssl" : ""}${suffix && `-${suffix}`}._tcp.${line.text("discovery-srv")}`;
  const urlsOf = async (scheme: string) =>
    (await lookUp(serviceOf(scheme)).catch(() => [])).map(
      ({ name, port }) => `${scheme}://${name.replace(/\.$/, "")}:${port}`,
    );
  const [urls, plain] = await Promise.all([urlsOf("https"), urlsOf("http")]);
  if (line.isOn("insecure-discovery")) urls.push(...plain);
  else for (const url of plain) complain(`ignoring discovered insecure endpoint "${url}"`);
  if (urls.length === 0)
    throw new Error(
      `dns lookup errors: no usable SRV records for ${serviceOf("https")} or ${serviceOf("http")}`,
    );
  return urls.join(",");
}
