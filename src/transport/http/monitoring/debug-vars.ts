/** etcd's page /debug/vars: the command line, the memory in use and the limit of open files. */
import { openFilesMax } from "../../connection-limit";

/** The page needs no login, so it also hides where backups are stored and how they are reached. */
const secretFlag = /^(--?(?:[\w-]*(?:password|secret|token)|backup-to|s3-[\w-]+))(=.*)?$/is;

/** The command line without secrets: values of secret flags and passwords in URLs are replaced by ***. */
export function shownCommandLine(words: readonly string[]): string[] {
  return words.map((word, position) => {
    const secret = secretFlag.exec(word);
    if (secret?.[2] !== undefined) return `${secret[1]}=***`;
    const before = secretFlag.exec(words[position - 1] ?? "");
    if (before !== null && before[2] === undefined && !word.startsWith("-")) return "***";
    return word.replace(/(\/\/)[^/?#@\s]*@/g, "$1***@");
  });
}

/** The JSON of the page. `memstats` has only the fields that Bun can report. */
export function debugVars(): string {
  const { heapUsed, heapTotal, rss } = process.memoryUsage();
  return JSON.stringify({
    cmdline: shownCommandLine([process.execPath, ...process.argv.slice(2)]),
    file_descriptor_limit: Math.min(openFilesMax(), Number.MAX_SAFE_INTEGER),
    memstats: {
      Alloc: heapUsed,
      Sys: rss,
      HeapAlloc: heapUsed,
      HeapSys: heapTotal,
      HeapInuse: heapUsed,
      HeapIdle: Math.max(0, heapTotal - heapUsed),
    },
  });
}
