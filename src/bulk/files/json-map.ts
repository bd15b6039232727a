/** Reads a JSON object that maps keys to values. It works on tokens, so numbers stay as written: 1.10 is "1.10". */
import { jsonFault } from "../../base/text/json-fault";
import { JsonTokens } from "../../base/text/json-tokens";
import { nestingMax } from "../../values/nesting";
import { badLine, commonWarnings, type FoundKeys, joinedKey, unexpectedList, utf8Of } from "./found-keys";

export function readJsonMap(text: Uint8Array, found: FoundKeys, indexLists: boolean): void {
  checkDepth(new JsonTokens(text));
  const fault = jsonFault(text);
  if (fault !== undefined) throw badLine(fault.line, fault.cause);
  const tokens = new JsonTokens(text);
  const string = (): Uint8Array => utf8Of(JSON.parse(tokens.text()) as string, tokens.line);

  function readMembers(parent: Uint8Array | undefined): void {
    const { token: open, line } = tokens;
    if (open === "[" && !indexLists) throw unexpectedList(line, parent!);
    let count = 0;
    for (let token = tokens.next(); token !== "}" && token !== "]"; token = tokens.next()) {
      if (token === ",") continue;
      const keyLine = tokens.line;
      const key = joinedKey(parent, open === "{" ? string() : Buffer.from(String(count)));
      count++;
      // Skips the name and the colon.
      if (open === "{" && tokens.next() === ":") tokens.next();
      readValue(key, keyLine);
    }
    if (count === 0 && parent !== undefined) found.warnAt(line, commonWarnings.empty);
  }

  function readValue(key: Uint8Array, line: number): void {
    if (tokens.token === "{" || tokens.token === "[") {
      found.charge(key.length, line);
      return readMembers(key);
    }
    if (tokens.token === "string") return found.add(key, string(), line);
    if (tokens.text() === "null") found.warnAt(line, commonWarnings.null);
    found.add(key, Buffer.from(tokens.text()), line);
  }

  if (tokens.next() !== "{")
    throw badLine(tokens.line, 'expected a JSON object such as {"app/port": "5432"}');
  readMembers(undefined);
}

function checkDepth(tokens: JsonTokens): void {
  for (let depth = 0; tokens.next() !== "end";) {
    if (tokens.token === "}" || tokens.token === "]") depth--;
    else if ((tokens.token === "{" || tokens.token === "[") && ++depth > nestingMax)
      throw badLine(tokens.line, `the file is nested more than ${nestingMax} levels deep`);
  }
}
