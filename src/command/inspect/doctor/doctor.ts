/** The command `keelson doctor`: finds current and upcoming problems, and says how to fix them. */
import { BadUsage } from "../../../config/bad-usage";
import { command } from "../../framework/command-line";
import { Failure } from "../../framework/failure";
import { directory, file, flag, type ValuesOf } from "../../framework/flag";
import { keyFlags, masterKeysOf } from "../../key-flags";
import { exitCodes, formOf, inspectConventions, printInForm } from "../conventions";
import { Remote, remoteFlags } from "../remote";
import { survey } from "../survey";
import { hanging, type Screen } from "../../framework/screen";
import { counted, safe } from "../screen";
import { examineCluster, type Finding, findingOf, severityOf, triaged } from "../../../service/status/doctor";

const doctorFlags = {
  "data-dir": flag(directory, "data directory of a stopped member (alternative to the positional argument)"),
  "wal-dir": flag(directory, "Raft log directory, if it is outside the data directory"),
  "config-file": flag(file, "configuration file of a stopped member; also checks its ports and certificates"),
  ...keyFlags,
  ...remoteFlags,
};

const styles = { ok: "green", warn: "yellow", fail: "red", info: "cyan", unknown: "dim" } as const;

function reportLines(findings: readonly Finding[], screen: Screen): string[] {
  const { counts, problems, unchecked, passed } = triaged(findings);
  const shown = [...problems, ...unchecked];
  const width = Math.max(12, ...shown.map(({ check }) => safe(check).length));
  const lines = shown.flatMap((finding) => {
    const { check, text, fix } = finding;
    const state = severityOf(finding);
    const label = state === "info" ? "Tip: " : "Fix: ";
    const head = `${screen.paint(styles[state], (state === "unknown" ? "?" : state).padEnd(4))}  ${safe(check).padEnd(width)}  `;
    if (fix === undefined) return hanging(head, safe(text), screen);
    if (screen.columns === Infinity) return [`${head}${safe(text)} ${label}${safe(fix)}`];
    return [
      ...hanging(head, safe(text), screen),
      ...hanging(screen.paint("cyan", label.padStart(width + 13)), safe(fix), screen),
    ];
  });
  const passes = `${screen.paint("green", "ok  ")}  ${counted(passed.length, "check")} passed; -w json lists them.`;
  return [...lines, passes, screen.paint("bold", `${counts}.`)];
}

async function examine(flags: ValuesOf<typeof doctorFlags>, folder = flags.dataDir): Promise<Finding[]> {
  const given = Object.entries({
    "data-dir": folder,
    "wal-dir": flags.walDir,
    "config-file": flags.configFile,
  });
  const serverFlags = given.flatMap(([name, value]) => (value === undefined ? [] : [`--${name}=${value}`]));
  if (serverFlags.length > 0) {
    if (flags.endpoints !== undefined)
      throw new BadUsage("specify either --endpoints or a data directory, not both");
    if (flags.configFile !== undefined && serverFlags.length > 1)
      throw new BadUsage("--config-file cannot be combined with a data directory or --wal-dir");
    for (const source of Object.values(masterKeysOf(flags)))
      if (source !== undefined) serverFlags.push(`${source.flag}=${source.value}`);
    const { examineDirectory } = await import("./directory");
    return (await examineDirectory(serverFlags, flags.configFile !== undefined)).map(findingOf);
  }
  const remote = await Remote.of(flags);
  const found = await survey(remote, "?machines=true").catch(({ message, exitCode }: Failure) => {
    throw new Failure(
      exitCodes.down,
      exitCode === exitCodes.down
        ? `${message}; to check a stopped member, pass its data directory`
        : message,
    );
  });
  return examineCluster(found);
}

export const doctorCommand = command({
  conventions: inspectConventions(exitCodes.down),
  usage: "[directory]",
  offers: ["file"],
  details:
    "Checks a running cluster, or the data directory of a stopped member. " +
    "Exit code: 0 no problems, 1 warnings or no redundancy, 2 failures or no response, 128 invalid usage.",
  examples: [
    "%",
    "% --endpoints db-1,db-2,db-3 --cluster-secret-file cluster.secret",
    "% /var/lib/keelson",
    "% --config-file /etc/keelson.yaml",
  ],
  flags: doctorFlags,
  async run({ flags, arguments: [folder] }) {
    const findings = await examine(flags, folder);
    printInForm(formOf(flags), { findings }, (screen) => reportLines(findings, screen));
    const has = (wanted: Finding["state"]): boolean => findings.some(({ state }) => state === wanted);
    return has("fail") ? exitCodes.down : has("warn") ? exitCodes.attention : exitCodes.ok;
  },
});
