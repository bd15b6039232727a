import { type Command, shellQuoted } from "../components/values";
import { curl } from "./keys/commands";

/** A curl command that sends JSON to a path of the REST API. */
export function curlJson(origin: string, method: "POST" | "PUT", path: string, body: object): Command {
  return curl(
    origin,
    path,
    `-X ${method} -H 'Content-Type: application/json' -d ${shellQuoted(JSON.stringify(body))}`,
  );
}
