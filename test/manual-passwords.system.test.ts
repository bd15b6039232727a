/** Other users of a machine can read the arguments of its processes, so no command that we show has a secret among them. */
import { expect, test } from "bun:test";
import { Clicks } from "../src/console/clicks";
import { repositoryDir, runToEnd } from "./tools/install";
import { pageText } from "./tools/manual";

const secretName = "[\\w./-]*(?:password|token|secret)";
const secretArguments: readonly RegExp[] = [
  // Except "--user <name[:password]>" in a help text, and a container's "--user UID:GID".
  /(?:[\s+]-u|--(?:\w+-)?user)[ =](?![\d<]|"?\$\(id )\S*:[^\s/]/,
  /--(?!no-|reset-)[\w-]*password(?:=\S| [\\"'$A-Z])/,
  /(?:-H|--header) \\?["']?authorization:|--oauth2-bearer/i,
  /user add [^\s<]+:\S/,
  /https?:\/\/[^\s/:]+:[^\s/@]+@/,
  /--from-literal|-(?:storepass|passin|passout) /,
  /(?:-e|--env|\benv|\bsudo) "?\w*(?:PASSWORD|TOKEN|SECRET)=/,
  /--set(?:-string)?[ =]\S*(?:password|token)=/i,
  // A shell expands these itself in an assignment, and runs echo and printf without a process.
  new RegExp(`(?<!(?:echo|printf) [^|]*|[A-Z]="?|\`)\\$\\((?:(?:sudo )?cat |< ?)\\S*?${secretName}`, "i"),
];

const hasSecretArgument = (line: string): boolean => secretArguments.some((pattern) => pattern.test(line));

test.each([
  'curl -u "root:$(cat file)" URL',
  'curl ${LOGIN:+-u "$NAME:$WORD"} URL',
  "keelson migrate --to-user=root:word",
  'keelson ctl user add --new-user-password "$WORD" ada',
  "etcdctl user add ada:word",
  'curl -H "Authorization: Bearer $TOKEN" URL',
  "curl https://root:word@db-1:2379",
  "kubectl create secret generic users --from-literal root=word",
  "docker run -e ROOT_PASSWORD=word keelson",
  'tool --login "$(cat admin/token)"',
])("the scan finds %s", (line) => {
  expect(hasSecretArgument(line)).toBe(true);
});

test("no command in the manual, the help, the console or the deployment files has a secret as an argument", () => {
  const paths = ["README.md", "CHANGELOG.md", "Dockerfile", "web/docs", "src", ".github"];
  const found = runToEnd(["git", "grep", "-Ilz", "", "--", ...paths], { cwd: repositoryDir })
    .split("\0")
    .filter((file) => file !== "" && !/\.test\.|test-support|testdata/.test(file))
    .flatMap((file) =>
      pageText(file)
        .split("\n")
        .filter(hasSecretArgument)
        .map((line) => `${file}: ${line.trim()}`),
    );
  expect(found).toEqual([]);
});

test("the console's script gives curl any password, but not as an argument", async () => {
  const password = String.raw`a "b" \c $d &e`;
  let authorization = "";
  using server = Bun.serve({
    port: 0,
    hostname: "127.0.0.1",
    fetch({ headers }) {
      authorization = headers.get("authorization") ?? "";
      return new Response();
    },
  });
  const clicks = new Clicks();
  clicks.add({ atMs: 0, text: "Request", command: `curl ${server.url}` });
  // The function prints the arguments that curl is started with.
  const script = `command() { echo "$*"; builtin command "$@"; }\n${clicks.script()}`;
  const run = (variables: Record<string, string>) =>
    Bun.spawn(["bash", "-c", script], { env: { PATH: process.env["PATH"], ...variables } }).stdout.text();

  const printed = await run({ ETCDCTL_USER: "ada", ETCDCTL_PASSWORD: password });
  expect(authorization).toBe(`Basic ${btoa(`ada:${password}`)}`);
  expect(printed).toContain(server.url.href);
  expect(printed).not.toContain(password);
  await run({});
  expect(authorization).toBe("");
});
