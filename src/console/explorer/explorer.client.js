// The API explorer: shows the operations of the OpenAPI document, and sends
// requests that the reader fills in.
"use strict";

/** Creates an element. Children are elements or text. Text is never parsed as markup. */
function element(name, properties, ...children) {
  const made = document.createElement(name);
  Object.assign(made, properties ?? {});
  made.append(...children);
  return made;
}

/** Formats the code spans of a description, which is Markdown. */
const described = (text = "") =>
  text.split("`").map((part, at) => (at % 2 === 0 ? part : element("code", {}, part)));

/** The session of the console, if the user has signed in there. */
let session = {};

const typedUser = () => document.getElementById("user").value.trim();
const typedSecret = () => document.getElementById("token").value;

/** The Authorization header for what was typed: a user with a password, or else a token. */
function authorization() {
  if (typedSecret() === "") return undefined;
  if (typedUser() === "") return `Bearer ${typedSecret().trim()}`;
  return `Basic ${btoa(String.fromCharCode(...new TextEncoder().encode(`${typedUser()}:${typedSecret()}`)))}`;
}

/** Calls REST with the credentials that were typed, or else as the user who has signed in to the console. */
function ask(target, init = {}) {
  const headers = { ...init.headers };
  if (authorization() !== undefined) headers.authorization = authorization();
  else if (session.formToken !== undefined) headers["x-form-token"] = session.formToken;
  return fetch("x-form-token" in headers ? `/ui${target}` : target, { ...init, headers });
}

/** Formats a request as a curl command. `$TOKEN` stands in for the token. No secret is an argument, which others can read. */
function curlOf({ target, init: { method, headers, body } }) {
  const quoted = (text) => `'${text.replaceAll("'", "'\\''")}'`;
  const words = ["curl", ...(method === "GET" ? [] : ["-X", method]), quoted(location.origin + target)];
  const isTyped = authorization() !== undefined;
  const user = isTyped ? typedUser() : session.user;
  if (isTyped ? user === "" : session.kind === "admin")
    words.push('-H @<(echo "Authorization: Bearer $TOKEN")');
  else if (user) words.push("-u", quoted(user));
  for (const [name, value] of Object.entries(headers)) words.push("-H", quoted(`${name}: ${value}`));
  if (/password|AGE-SECRET-KEY/i.test(body ?? "")) words.push(`--data-binary @<(printf %s ${quoted(body)})`);
  else if (body !== undefined) words.push("--data-raw", quoted(body));
  return words.join(" ");
}

/** Indents JSON. The text stays as it is if that would change anything else, such as a large number. */
function formatted(text) {
  try {
    const value = JSON.parse(text);
    return JSON.stringify(value) === text.trim() ? JSON.stringify(value, undefined, 2) : text;
  } catch {
    return text;
  }
}

function encodePath(name, value, parameter) {
  const encoded = encodeURIComponent(value);
  return parameter["x-takes-slashes"] ? encoded.replaceAll("%2F", "/") : encoded;
}

function requestOf(method, path, fields, body) {
  let target = path;
  const query = new URLSearchParams();
  const headers = {};
  for (const { parameter, input } of fields) {
    const value = input.value;
    if (parameter.in === "path")
      target = target.replace(`{${parameter.name}}`, encodePath(parameter.name, value, parameter));
    else if (value === "") continue;
    else if (parameter.in === "query") query.set(parameter.name, value);
    else headers[parameter.name] = value;
  }
  if (body !== undefined) headers["content-type"] = body.type;
  const text = query.toString();
  return {
    target: text === "" ? target : `${target}?${text}`,
    init: { method, headers, ...(body === undefined ? {} : { body: body.input.value }) },
  };
}

/** Shows a response while it arrives, because a stream may never end. */
async function show(output, request, stop) {
  output.textContent = `${request.init.method} ${request.target}\n…`;
  const response = await ask(request.target, { ...request.init, signal: stop.signal });
  let text = `${response.status} ${response.statusText}\n`;
  for (const [name, value] of response.headers) text += `${name}: ${value}\n`;
  text += "\n";
  output.textContent = text;
  const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
  let body = "";
  for (;;) {
    const piece = await reader?.read();
    if (piece === undefined || piece.done) break;
    body = (body + piece.value).slice(-200000);
    output.textContent = text + body;
  }
  if (response.headers.get("content-type")?.includes("json")) output.textContent = text + formatted(body);
}

/** The input for a parameter: a drop-down for booleans and enums, otherwise a text field. */
function inputOf({ schema = {}, example = "", in: place }) {
  const choices =
    schema.type === "boolean" ? ["true", "false"] : (schema.enum ?? schema.anyOf?.map((one) => one.const));
  if (choices === undefined || choices.includes(undefined)) {
    return element("input", {
      className: "input mono",
      value: place === "path" ? example : "",
      placeholder: example,
    });
  }
  const options = (place === "path" ? choices : ["", ...choices]).map((value) =>
    element("option", { value }, value || "not set"),
  );
  return element("select", { className: "input" }, ...options);
}

function parametersTable(parameters, fields) {
  const rows = parameters.map((parameter) => {
    const input = inputOf(parameter);
    input.setAttribute("aria-label", parameter.name);
    fields.push({ parameter, input });
    return element(
      "tr",
      {},
      element("td", {}, element("code", {}, parameter.name), element("small", {}, parameter.in)),
      element("td", {}, input),
      element("td", {}, ...described(parameter.description)),
    );
  });
  return element("table", {}, element("tbody", {}, ...rows));
}

function bodyOf(operation) {
  const content = operation.requestBody?.content;
  if (content === undefined) return undefined;
  const type = Object.keys(content)[0];
  const example = content[type].example;
  const input = element("textarea", {
    className: "input mono",
    value: example === undefined ? "" : JSON.stringify(example, undefined, 2),
  });
  input.setAttribute("aria-label", "body");
  return { type, input };
}

function operationCard(path, method, operation) {
  const verb = method.toUpperCase();
  const fields = [];
  const body = bodyOf(operation);
  const output = element("pre", { className: "answer", hidden: true });
  output.tabIndex = 0;
  const send = element("button", { type: "button", className: "button primary" }, `Send ${verb}`);
  const end = element("button", { type: "button", className: "button", hidden: true }, "Stop");
  send.addEventListener("click", async () => {
    const stop = new AbortController();
    output.hidden = false;
    end.hidden = false;
    end.addEventListener("click", () => stop.abort(), { once: true });
    try {
      await show(output, requestOf(verb, path, fields, body), stop);
    } catch (error) {
      output.textContent += `\n${error}`;
    }
    end.hidden = true;
  });
  const answers = Object.entries(operation.responses).map(([status, answer]) =>
    element(
      "tr",
      {},
      element("td", {}, element("code", {}, status)),
      element("td", {}, ...described(answer.description)),
    ),
  );
  const content = element("div", {}, element("p", {}, ...described(operation.description)));
  if ((operation.parameters ?? []).length > 0) content.append(parametersTable(operation.parameters, fields));
  if (body !== undefined)
    content.append(
      element(
        "div",
        { className: "field" },
        element("p", { className: "label" }, `Request body (${body.type})`),
        body.input,
      ),
    );
  const curl = element("pre", { className: "curl", tabIndex: 0 });
  const showCurl = () => (curl.textContent = curlOf(requestOf(verb, path, fields, body)));
  content.addEventListener("input", showCurl);
  showCurl();
  const copy = element("button", { type: "button", className: "button" }, "Copy as curl");
  copy.addEventListener("click", () => {
    getSelection().selectAllChildren(curl);
    // Browsers offer navigator.clipboard only with https or on localhost.
    document.execCommand("copy");
  });
  const link = element("a", { className: "button quiet", href: `#${operation.operationId}` }, "Permalink");
  content.append(
    curl,
    element("div", { className: "actions" }, send, end, copy, link),
    output,
    element(
      "details",
      { className: "answers" },
      element("summary", {}, "Responses"),
      element("div", {}, element("table", {}, element("tbody", {}, ...answers))),
    ),
  );
  const card = element(
    "details",
    { className: "operation", id: operation.operationId },
    element(
      "summary",
      {},
      element("span", { className: `method ${verb}` }, verb),
      element("code", {}, path),
      element(
        "span",
        { className: "about" },
        `${operation.summary ?? ""}${path.includes("64/") ? " (base64)" : ""}`,
      ),
    ),
    content,
  );
  card.dataset.words =
    `${verb} ${path} ${operation.summary ?? ""} ${operation.description ?? ""}`.toLowerCase();
  return card;
}

async function draw() {
  const place = document.getElementById("operations");
  session = await (await fetch("/ui/api/session")).json();
  if (session.formToken)
    document.getElementById("token").placeholder = `signed in${session.user && ` as ${session.user}`}`;
  const response = await ask("/api/v1/openapi.json");
  if (!response.ok) {
    const { detail } = await response.json();
    place.replaceChildren(
      element(
        "p",
        {},
        `${detail} `,
        element("a", { href: "/ui/" }, "Sign in to the console"),
        ", or enter your credentials above.",
      ),
    );
    return;
  }
  const document_ = await response.json();
  const byTag = new Map(document_.tags.map((tag) => [tag.name, []]));
  for (const [path, methods] of Object.entries(document_.paths)) {
    for (const [method, operation] of Object.entries(methods)) {
      byTag.get(operation.tags[0])?.push(operationCard(path, method, operation));
    }
  }
  place.replaceChildren(
    ...document_.tags.map((tag) =>
      element(
        "section",
        {},
        element("h2", {}, tag.name),
        element("p", {}, ...described(tag.description)),
        ...byTag.get(tag.name),
      ),
    ),
  );
  // Links to an in-memory copy of openapi.json. A link to the server would send no credentials and be refused.
  const file = URL.createObjectURL(new Blob([JSON.stringify(document_)], { type: "application/json" }));
  if (authorization() !== undefined || session.formToken)
    Object.assign(document.getElementById("document"), { href: file, download: "openapi.json" });
  openLinked();
}

function openLinked() {
  const card = document.getElementById(location.hash.slice(1));
  if (!card?.matches(".operation")) return;
  card.open = true;
  card.scrollIntoView();
}

addEventListener("hashchange", openLinked);
for (const id of ["user", "token"]) document.getElementById(id).addEventListener("change", draw);
document.getElementById("find").addEventListener("input", (event) => {
  const wanted = event.target.value.toLowerCase();
  for (const part of document.querySelectorAll("main section")) {
    const cards = [...part.querySelectorAll(".operation")];
    for (const card of cards) card.hidden = !card.dataset.words.includes(wanted);
    part.hidden = cards.every((card) => card.hidden);
  }
});
draw();
