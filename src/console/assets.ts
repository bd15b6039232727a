/**
 * Style sheet, scripts, icons, fonts and pictures of the console. They are embedded in the executable. Their
 * names contain a hash of the content, so that browsers can cache them for ever. Each text file is compressed once, in
 * another thread.
 */
import { createHash } from "node:crypto";
import { readFileSync } from "node:fs";
import { promisify } from "node:util";
import { brotliCompress, constants, gzip } from "node:zlib";
import geistPath from "@fontsource-variable/geist/files/geist-latin-wght-normal.woff2" with { type: "file" };
import geistMonoPath from "@fontsource-variable/geist-mono/files/geist-mono-latin-wght-normal.woff2" with { type: "file" };
import streamScript from "htmx.org/dist/ext/hx-sse.min.js" with { type: "text" };
import htmxScript from "htmx.org/dist/htmx.min.js" with { type: "text" };
import consoleScript from "../../web/console.client.js" with { type: "text" };
import styleSheet from "../../web/console.css" with { type: "text" };
import accessScript from "../../web/access.client.js" with { type: "text" };
import accessSheet from "../../web/access.css" with { type: "text" };
import spaceSheet from "../../web/space.css" with { type: "text" };
import keysSheet from "../../web/keys.css" with { type: "text" };
import keysScript from "../../web/keys.client.js" with { type: "text" };
import paletteScript from "../../web/palette.client.js" with { type: "text" };
import restoreSheet from "../../web/restore.css" with { type: "text" };
import restoreScript from "../../web/restore.client.js" with { type: "text" };
import activitySheet from "../../web/activity.css" with { type: "text" };
import plotsScript from "../../web/plots.client.js" with { type: "text" };
import plotsSheet from "../../web/plots.css" with { type: "text" };
import iconSprite from "../../web/icons.svg" with { type: "text" };
import mark from "../../web/mark.svg" with { type: "text" };
import memberStatesDiagram from "../../web/docs/images/member-states.svg" with { type: "text" };
import timelineDiagram from "../../web/docs/images/timeline.svg" with { type: "text" };
import writeAndReadDiagram from "../../web/docs/images/write-and-read.svg" with { type: "text" };
import keysPicture from "../../web/docs/images/keys.png" with { type: "file" };
import overviewPicture from "../../web/docs/images/overview.png" with { type: "file" };
import restorePicture from "../../web/docs/images/restore.png" with { type: "file" };
import { acceptedEncodings } from "../transport/http/accept-encoding";
import type { Answer } from "../api/http/answer";
import { securityHeaders } from "./headers";

export const assetsPath = "/ui/assets/";

/** The style sheets of individual features. They are appended to the common sheet and served as one file. */
const sheets = [spaceSheet, activitySheet, plotsSheet, accessSheet, keysSheet, restoreSheet];
/**
 * The scripts of individual features. Each is wrapped in `{ }` and appended to the common script, so it can call the
 * common functions.
 */
const scripts = [plotsScript, accessScript, keysScript, paletteScript, restoreScript];

const types = {
  css: "text/css; charset=utf-8",
  js: "text/javascript; charset=utf-8",
  svg: "image/svg+xml; charset=utf-8",
  woff2: "font/woff2",
  png: "image/png",
} as const;

interface Asset {
  readonly type: (typeof types)[keyof typeof types];
  readonly content: Buffer;
  /** A cache of the compressed content. Absent for fonts and pictures, which are already compressed. */
  readonly compressed?: { gzip?: Promise<Buffer>; br?: Promise<Buffer> };
}

const files = new Map<string, Asset>();

/** Registers a file. Returns the path at which it is served. */
function embed(name: string, extension: keyof typeof types, content: Buffer): string {
  const hash = createHash("sha256").update(content).digest("base64url").slice(0, 10);
  const path = `${assetsPath}${name}-${hash}.${extension}`;
  files.set(path, {
    type: types[extension],
    content,
    ...(extension === "woff2" || extension === "png" ? {} : { compressed: {} }),
  });
  return path;
}

const fonts = {
  "geist.woff2": embed("geist", "woff2", readFileSync(geistPath)),
  "geist-mono.woff2": embed("geist-mono", "woff2", readFileSync(geistMonoPath)),
};
let style = styleSheet + sheets.join("");
for (const [name, path] of Object.entries(fonts)) style = style.replaceAll(`"${name}"`, `"${path}"`);

/** The path of each file. */
export const assetPaths = {
  style: embed("console", "css", Buffer.from(style)),
  htmx: embed("htmx", "js", Buffer.from(`${htmxScript}\n${streamScript}`)),
  script: embed(
    "console",
    "js",
    Buffer.from(consoleScript + scripts.map((script) => `{\n${script}}\n`).join("")),
  ),
  icons: embed("icons", "svg", Buffer.from(iconSprite)),
  mark: embed("mark", "svg", Buffer.from(mark)),
  font: fonts["geist.woff2"],
  monoFont: fonts["geist-mono.woff2"],
} as const;

/** Pages set an image's width and height, so that the layout does not shift while it loads. */
interface Picture {
  readonly src: string;
  readonly width: number;
  readonly height: number;
}

function screenshot(name: string, file: string): [link: string, Picture] {
  const content = readFileSync(file);
  // These are the first two fields of the header chunk, with which every PNG file starts.
  const size = { width: content.readUInt32BE(16), height: content.readUInt32BE(20) };
  return [`images/${name}.png`, { src: embed(name, "png", content), ...size }];
}

function diagram(name: string, text: string): [link: string, Picture] {
  const [, width, height] = /viewBox="0 0 (\d+) (\d+)"/.exec(text)!;
  const size = { width: Number(width), height: Number(height) };
  return [`images/${name}.svg`, { src: embed(name, "svg", Buffer.from(text)), ...size }];
}

/** The manual's images, keyed by their path in the Markdown source. */
export const pictures: ReadonlyMap<string, Picture> = new Map([
  screenshot("keys", keysPicture),
  screenshot("overview", overviewPicture),
  screenshot("restore", restorePicture),
  diagram("member-states", memberStatesDiagram),
  diagram("timeline", timelineDiagram),
  diagram("write-and-read", writeAndReadDiagram),
]);

const gzipped = promisify(gzip);
const brotli = promisify(brotliCompress);

function compress(content: Buffer, encoding: "br" | "gzip"): Promise<Buffer> {
  if (encoding === "gzip") return gzipped(content, { level: 9 });
  return brotli(content, { params: { [constants.BROTLI_PARAM_SIZE_HINT]: content.length } });
}

/** The file at this path, in an encoding that the client accepts. Undefined when there is no such file. */
export async function assetAnswer(
  path: string,
  acceptEncoding: string | undefined,
): Promise<Answer | undefined> {
  const asset = files.get(path);
  if (asset === undefined) return undefined;
  const headers: Record<string, string> = {
    ...securityHeaders,
    "content-type": asset.type,
    "cache-control": "public, max-age=31536000, immutable",
  };
  if (asset.compressed === undefined) return { status: 200, headers, body: asset.content };
  headers["vary"] = "Accept-Encoding";
  const accepted = acceptedEncodings(acceptEncoding);
  const encoding = accepted.has("br") ? "br" : accepted.has("gzip") ? "gzip" : undefined;
  if (encoding === undefined) return { status: 200, headers, body: asset.content };
  headers["content-encoding"] = encoding;
  const body = await (asset.compressed[encoding] ??= compress(asset.content, encoding));
  return { status: 200, headers, body };
}
