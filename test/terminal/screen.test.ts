/** Completion, prompts, colours and tables in real shells, on a terminal that tmux drives. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { ensureDebianProgram } from "../tools/install";
import { scratchDir, type Server, startKeelson } from "../tools/server";
import { programFolder, shell } from "./programs";

const shells = {
  bash: [
    "bash --norc",
    "PS1='> '; bind 'set show-all-if-ambiguous on'; source <(keelson completion bash); source <(etcdctl completion bash)",
  ],
  zsh: [
    "zsh -f",
    "PS1='> '; autoload compinit; compinit -uD; source <(keelson completion zsh); source <(etcdctl completion zsh)",
  ],
  fish: [
    "fish -N",
    "function fish_prompt; echo '> '; end; set fish_autosuggestion_enabled 0; keelson completion fish | source; etcdctl completion fish | source",
  ],
} as const;

let server: Server;
let lease = "";
let member = "";
const run = async (script: string) => (await shell(script, { KEELSON_ENDPOINTS: server.url })).out;

beforeAll(async () => {
  for (const program of ["tmux", "zsh", "fish"] as const) ensureDebianProgram(program);
  server = await startKeelson({ executable: join(programFolder(), "keelson"), flags: ["--bcrypt-cost=4"] });
  await run(
    String.raw`for key in app/colour app/size app/deep/x 'odd:a b$(echo c)!' $'raw\e[2J'; do etcdctl put "$key" found; done; printf '\e[2J\e(0\xff\a' | etcdctl put binary`,
  );
  [lease = "", member = ""] = (
    await run("etcdctl lease grant 600 | cut -d' ' -f2; etcdctl member list | cut -d, -f1")
  ).split("\n");
});
afterAll(() => server.kill());

async function openTerminal(name: keyof typeof shells, columns: number) {
  const cwd = scratchDir("screen");
  writeFileSync(join(cwd, "backup.db"), "");
  const env = {
    PATH: `${programFolder()}:${process.env["PATH"]}`,
    HOME: cwd,
    LANG: "C.UTF-8",
    SHELL: "/bin/sh",
    KEELSON_ENDPOINTS: server.url,
  };
  const tmux = (...words: string[]) =>
    Bun.spawnSync(["tmux", "-S", join(cwd, ".tmux"), "-f", "/dev/null", ...words], {
      cwd,
      env,
    }).stdout.toString();
  /** Types the keys, and waits until the screen matches `wanted`. */
  const type = async (keys: string, wanted: RegExp) => {
    tmux("send-keys", "-l", keys);
    const screen = () => tmux("capture-pane", "-p").trimEnd();
    for (const endMs = performance.now() + 20_000; performance.now() < endMs; await Bun.sleep(20))
      if (wanted.test(screen())) return;
    expect(screen()).toMatch(wanted);
  };
  tmux("new-session", "-d", "-x", String(columns), "-y", "50", shells[name][0]);
  await type("", /[#$%>]$/);
  await type(`${shells[name][1]}; clear; echo ready\r`, /^ready\n>$/);
  let screens = 0;
  return {
    type,
    async anew(keys: string, wanted: RegExp) {
      // An empty prompt does not prove that `clear` has finished, because Ctrl-U leaves one too. The terminal would
      // echo keys that arrive before the shell reads again, so each screen starts with its own number.
      screens += 1;
      await type(`\x15clear; echo ${screens}\r`, new RegExp(`^${screens}\n>$`));
      await type(keys, wanted);
    },
    isColoured: () => /\[\d+m/.test(tmux("capture-pane", "-pe")),
    [Symbol.dispose]: () => void tmux("kill-server"),
  };
}

test.each(
  (["bash", "zsh", "fish"] as const).flatMap((name) => [80, 200].map((columns) => [name, columns] as const)),
)("completion in %s at %d columns", async (name, columns) => {
  using terminal = await openTerminal(name, columns);
  await terminal.anew("keelson ct\tge\tap\t", /^\d+\n> keelson ctl get app\/$/);
  await terminal.type("\t", /colour +\S*deep\/ +\S*size/);
  await terminal.anew(
    "keelson ctl lease \t",
    name === "bash" ? /grant +keep-alive +list +revoke +timetolive/ : /grant .*create a lease/,
  );
  await terminal.anew("keelson ctl get odd:\t\r", /\nodd:a b\$\(echo c\)!\nfound\n>$/);
  await terminal.anew("keelson ctl put a --lease=\t", new RegExp(`--lease=${lease}$`));
  await terminal.anew("keelson ctl member remove \t", /remove default$/);
  await terminal.anew(`keelson ctl member remove ${member.slice(0, 8)}\t`, new RegExp(`remove ${member}$`));
  await terminal.anew(
    "keelson snapshot rest\tback\t--bump\t",
    /^\d+\n> keelson snapshot restore backup.db --bump-revision$/,
  );
  await terminal.anew("keelson --quota-b\t", /^\d+\n> keelson --quota-backend-bytes$/);
});

test("completion offers no control characters, asks for no password, and narrows many keys down", async () => {
  expect(await run("keelson __complete ctl get raw; keelson __complete ctl --user ada get a")).toBe(
    ":4\n:4\n",
  );
  await run('for n in a b c; do { echo; seq -f "put many/$n%g 1" 120; echo; echo; } | etcdctl txn; done');
  expect(await run("keelson __complete ctl get many/")).toBe("many/a\nmany/b\nmany/c\n:6\n");
});

test.each([80, 200])("tables, colours, bytes and prompts at %d columns", async (columns) => {
  using terminal = await openTerminal("bash", columns);
  await terminal.anew(
    "keelson ctl member list\r",
    columns === 80 ? /\nSTATUS {8}started\n.*>$/s : /\nID +STATUS +NAME.*\n\w+ +started +default.*\n>$/,
  );
  const escaped = /get binary\nbinary\n\\x1b\[2J\\x1b\(0\\xff\\x07\n>$/;
  for (const [program, coloured] of [
    ["keelson ctl", true],
    ["NO_COLOR=1 keelson ctl", false],
    ["etcdctl", false],
  ] as const) {
    await terminal.anew(`${program} get binary\r`, escaped);
    expect(terminal.isColoured()).toBe(coloured);
  }
  await terminal.anew(`keelson ctl user add u${columns}\r`, /Password of \w+:$/);
  await terminal.type("secrex\x7ft\r", /confirmation:$/);
  await terminal.type("secret\r", /Password of \w+:\n.*confirmation:\nUser \w+ created\n>$/);
  await terminal.anew("keelson ctl --user ada txn -i\r", /Password:$/);
  await terminal.type("secret\r", /Password:\ncompares:$/);
  await terminal.type("\rget app/size\r\r\r", /SUCCESS\n\napp\/size\nfound\n>$/);
  // After the password, the keyboard belongs to the editor.
  await terminal.anew(
    `EDITOR='echo ready; sleep 0.2; head -n 1 >' keelson ctl --user ada edit e${columns}\r`,
    /Password:$/,
  );
  await terminal.type("secret\r", /\nready$/);
  await terminal.type("typed\r", /Saved .*\n>$/);
  await terminal.anew("keelson ctl lock l; echo ended $?\r", /\nl\/\w+$/);
  await terminal.type("\x03", /ended 0\n>$/);
});
