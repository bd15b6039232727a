/** Decides which directory has the member's data, and whether the name that is stored there applies. */
import type { FlagName } from "../flags";
import { GivenSettings } from "../given-settings";
import { isLoopback } from "../server-options";
import { BadUsage, type Settings } from "../settings";
import { managedDataDirectory, noteIn, type StoredMember, storedMember } from "../stored-member";

export function dataDirectoryOf(settings: Settings, hostName: string): string {
  const textOf = (name: FlagName): string => settings.byFlag.get(name)?.text ?? "";
  if (textOf("data-dir") !== "") return textOf("data-dir");
  if (textOf("peers") === "") return `${textOf("name") || "default"}.keelson`;
  const isLocalCluster = new GivenSettings(settings).value("peers").every(isLoopback);
  return managedDataDirectory(textOf("name"), hostName, isLocalCluster);
}

/**
 * If the only data directory is ignored, the data would be stored in the working directory, which may not persist. This
 * applies only to a first start, because an existing member has its data there.
 */
export function refuseIgnoredDataDirectory({ byFlag, ignored }: Settings): void {
  const given = ignored.find(({ flag, text }) => flag === "data-dir" && text);
  if (given !== undefined && !byFlag.get("data-dir")?.text) throw new BadUsage(given.problem);
}

/** Only managed mode reads the stored name here, and `--name` takes precedence over it. */
export function storedMemberOf(
  settings: Settings,
  dataDirectory: string,
  hostName: string,
): StoredMember | undefined {
  const given = new GivenSettings(settings);
  return given.has("peers") && !given.has("name") ? storedMember(noteIn(dataDirectory), hostName) : undefined;
}
