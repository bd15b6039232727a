/** The command `keelson doctor`: finds current and upcoming problems, and says how to fix them. */
import { printableJson } from "../../../base/printable-json";
import { BadUsage } from "../../../config/bad-usage";
import { exitCodes, Failure, program, runProgram, withConnection } from "../program";
import { Remote, type RemoteFlags } from "../remote";
import { counted, hanging, print, safe, type Screen, screenFor } from "../screen";
import { examineCluster } from "./cluster";
import type { Finding } from "./findings";

interface Flags extends RemoteFlags {
  readonly dataDir?: string;
  readonly walDir?: string;
  readonly configFile?: string;
}

const details = `
Exit code: 0 nothing found, 1 warnings, 2 failures or no answer, 128 wrong usage.

Examples:
  keelson doctor
  keelson doctor --endpoints m1:2379,m2:2379,m3:2379 --cacert ca.crt --user root
  keelson doctor /var/lib/keelson
  keelson doctor --config-file /etc/keelson.yaml
`;

const styles = { ok: "ok", warn: "warn", fail: "bad", unknown: "dim" } as const;

function reportLines(findings: readonly Finding[], screen: Screen): string[] {
  const lines = findings.flatMap(({ check, state, text, fix }) => {
    const head = `${screen.paint(styles[state], (state === "unknown" ? "?" : state).padEnd(4))}  ${check.padEnd(12)}  `;
    if (fix === undefined) return hanging(head, safe(text), screen);
    if (screen.columns === Infinity) return [`${head}${safe(text)} Fix: ${safe(fix)}`];
    return [
      ...hanging(head, safe(text), screen),
      ...hanging(screen.paint("accent", "Fix: ".padStart(25)), safe(fix), screen),
    ];
  });
  const countOf = (wanted: Finding["state"]): number =>
    findings.filter(({ state }) => state === wanted).length;
  return [
    ...lines,
    screen.paint("bold", `${counted(countOf("fail"), "failure")}, ${counted(countOf("warn"), "warning")}.`),
  ];
}

async function examine(flags: Flags, directory = flags.dataDir): Promise<Finding[]> {
  const given = Object.entries({
    "data-dir": directory,
    "wal-dir": flags.walDir,
    "config-file": flags.configFile,
  });
  const serverFlags = given.flatMap(([name, value]) => (value === undefined ? [] : [`--${name}=${value}`]));
  if (serverFlags.length > 0) {
    if (flags.endpoints !== undefined)
      throw new BadUsage("give --endpoints for a running cluster or a data directory, not both");
    if (flags.configFile !== undefined && serverFlags.length > 1)
      throw new BadUsage("--config-file names the directories itself; give it alone");
    return (await import("./directory")).examineDirectory(serverFlags, flags.configFile !== undefined);
  }
  const remote = await Remote.of(flags);
  const survey = await remote.survey("?machines=true").catch(({ message, exitCode }: Failure) => {
    throw new Failure(
      exitCode === exitCodes.down ? `${message}; for a stopped member, name its data directory` : message,
      exitCodes.down,
    );
  });
  return examineCluster(survey);
}

export function runDoctor(words: readonly string[]): Promise<number> {
  const command = withConnection(
    program("doctor", "Examines a running cluster, or the data directory of a stopped member.", details)
      .argument("[folder]", "the data directory")
      .option("--data-dir <folder>", "the same")
      .option("--wal-dir <folder>", "its log, if that is elsewhere")
      .option("--config-file <file>", "the stopped member's settings: directories, ports, certificates"),
  );
  return runProgram(command, words, exitCodes.down, async (form) => {
    const findings = await examine(command.opts<Flags>(), command.args[0]);
    await print(
      `${form === "json" ? printableJson({ findings }) : reportLines(findings, screenFor(form)).join("\n")}\n`,
    );
    const has = (wanted: Finding["state"]): boolean => findings.some(({ state }) => state === wanted);
    return has("fail") ? exitCodes.down : has("warn") ? exitCodes.attention : exitCodes.ok;
  });
}
