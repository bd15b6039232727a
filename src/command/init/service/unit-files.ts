/** The units and drop-ins of an installed service. */
import { existsSync, statSync } from "node:fs";
import { deploymentFiles } from "../../../deploy/files";
import { checksumOf } from "./copies";
import { listOf, located, mountOf } from "./directories";
import type { Warn } from "./settings";
import type { MachineSurvey } from "./survey";
import { isVisibleToService, isWithin, paths, realPathOf, serviceIds, textIn, unitProperty } from "./system";

/** The checksum prefix of the previous release's unit file. */
const releasedUnit = "ff03f9bfff70cdf3";

export const isReleasedUnit = (text: string): boolean => checksumOf(text).startsWith(releasedUnit);

const copiesDropIn = `[Unit]
Wants=keelson-copies.service keelson-copies.timer
After=keelson-copies.service
[Service]
Environment=OUTDATED_COPIES_FILE=${paths.outdatedCopies}
`;

const copiesService = `[Unit]
Description=Update the copies in ${paths.configuration} from their originals
After=remote-fs.target
StartLimitIntervalSec=0
[Service]
Type=oneshot
ExecStart=-${paths.executable} __refresh-copies
TimeoutStartSec=30s
SyslogLevel=err
LogLevelMax=notice
`;

const copiesTimer = `[Unit]
PartOf=keelson.service
[Timer]
OnActiveSec=1min
OnUnitInactiveSec=1min
AccuracySec=1s
`;

const quoted = (path: string): string => JSON.stringify(path.replaceAll("%", "%%"));

/** The text of each file by its path. */
export function unitFilesOf(survey: MachineSurvey, warn: Warn): Map<string, string> {
  return new Map([
    [paths.unit, unitOf(warn)],
    [paths.dropIn, dropInOf(survey)],
    [`${paths.unit}.d/copies.conf`, copiesDropIn],
    ["/etc/systemd/system/keelson-copies.service", copiesService + runtimeLinesOf(survey).join("")],
    ["/etc/systemd/system/keelson-copies.timer", copiesTimer],
  ]);
}

/** /run is empty after a boot. `RuntimeDirectory=` would also take over the files of other programs in the directory. */
function runtimeLinesOf({ outputs, former }: MachineSurvey): string[] {
  return outputs.flatMap(({ directory, list, isBackup }) => {
    const path = realPathOf(directory);
    // A missing backup directory, as in /run/media, means that its disk is not mounted.
    if (isBackup || !path.startsWith("/run/") || !existsSync(path)) return [];
    const stats = statSync(path);
    const { uid, gid } = stats.uid === former?.uid && list?.().includes(path) ? serviceIds() : stats;
    const owner = `-o ${uid === serviceIds().uid ? "keelson" : uid} -g ${gid === serviceIds().gid ? "keelson" : gid}`;
    return `ExecStartPre=-/bin/sh -c 'test -e "$$0" || install -d -m ${(stats.mode & 0o7777).toString(8)} ${owner} "$$0"' ${quoted(path)}\n`;
  });
}

/** An edited unit is never replaced. */
function unitOf(warn: Warn): string {
  const unit = deploymentFiles("systemd").get("keelson.service")!;
  const path = existsSync(paths.unit) ? paths.unit : unitProperty("FragmentPath");
  const present = textIn(path);
  if (present === undefined || present === unit || isReleasedUnit(present)) return unit;
  const lacking = unit
    .match(/^(?:EnvironmentFile|ExecStart|User)=.*\n/gm)!
    .find((line) => !present.includes(line));
  if (lacking !== undefined)
    throw new Error(
      `${path} was not written by keelson init (it lacks ${lacking.trim()}); stop and remove that unit first`,
    );
  warn(
    `keeping ${path}, which differs from this release's unit; to replace it, delete it and run this command again`,
  );
  return present;
}

/**
 * Keeps the service from starting without its data. `RequiresMountsFor=` misses a disk that is not in fstab, and a failed
 * `Assert...=` is not retried. The mounts are those of process 1, because `StateDirectory=` is a mount even with "+".
 */
function dataChecksOf(directories: readonly string[]): string[] {
  const check = (test: string, problem: string, path: string): string =>
    `ExecStartPre=+/bin/sh -c '${test} || { echo "$$0 ${problem}"; exit 2; }' ${path}`;
  const unmounted = "is not mounted; mount it, or run keelson init systemd --install if the data has moved";
  return [
    ...Array.from(new Set(directories.map(mountOf)), (path) =>
      check('/bin/findmnt -N 1 -M "$$0" >/dev/null', unmounted, quoted(path).replaceAll("$", "$$$$")),
    ),
    check(
      'test -d "$${0:-/}" || test "$$KEELSON_PREVENT_EMPTY_START$$KEELSON_RESTORE_FROM" || test -s "$$KEELSON_RESTORE_FROM_FILE"',
      "does not exist; mount its disk, or move the data back. To start empty, run: install -d -m 700 -o keelson $$0",
      "${KEELSON_DATA_DIR}",
    ),
  ];
}

/**
 * Earlier entries stay, because the operator may have added them. All of /var/backups is listed, so that a directory which
 * is created there later needs no restart.
 */
function dropInOf({ layout, outputs }: MachineSurvey): string {
  const outside = (all: readonly string[]): string[] =>
    all
      .map(realPathOf)
      .filter(
        (path) => !isWithin(paths.state, path) && !isWithin(paths.backups, path) && isVisibleToService(path),
      );
  const earlier = textIn(paths.dropIn)?.match(/^ReadWritePaths=.*/gm) ?? [];
  const linked = layout.contents.flatMap(({ directory, link }) => (link === undefined ? [] : directory));
  const data = outside([...listOf(layout.targets), ...linked.sort()]);
  const writable = [paths.backups, ...data, ...outside(outputs.map(({ directory }) => directory))];
  // systemd would create the state directory before the check that the data exists.
  const isStateDirectory = located(layout.targets).dataDirectory === realPathOf(paths.state);
  if (isStateDirectory) writable.push(paths.state);
  return [
    "[Unit]",
    ...data.map((path) => `RequiresMountsFor=${quoted(path)}`),
    "[Service]",
    ...(isStateDirectory ? ["StateDirectory="] : []),
    ...dataChecksOf(listOf(located(layout.targets))),
    ...new Set([...earlier, ...writable.map((path) => `ReadWritePaths=${quoted(`-${path}`)}`)]),
    "",
  ].join("\n");
}
