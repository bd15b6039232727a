import { describe, expect, test } from "bun:test";
import * as fc from "fast-check";
import { slowTest } from "../../../test/tools/slow-test";
import { byteField } from "../../api/http/byte-fields";
import type { KeyAndValue } from "../packed-keys";
import { formatChoices, type ReadOptions, supportedFormats } from "./formats";
import { readImport } from "./import-file";

const keys = fc.uniqueArray(
  fc.record({ key: fc.uint8Array({ minLength: 1, maxLength: 8 }), value: fc.uint8Array({ maxLength: 12 }) }),
  { minLength: 1, maxLength: 8, selector: ({ key }) => Buffer.from(key).toString("latin1") },
);
const plain = (all: Iterable<KeyAndValue>): string[] =>
  Array.from(
    all,
    ({ key, value }) => `${Buffer.from(key).toString("hex")}=${Buffer.from(value).toString("hex")}`,
  );

test("an export round-trips in every format", async () => {
  await fc.assert(
    fc.property(keys, async (all) => {
      const objects = all.map(({ key, value }) => ({
        ...byteField("key", key),
        ...byteField("value", value),
        modRevision: "7",
      }));
      const lines = `${objects.map((one) => `${JSON.stringify(one)}\n`).join("")}{"end":true,"count":"${all.length}"}\n`;
      const document = JSON.stringify({ revision: "7", keys: objects });
      const list = JSON.stringify(objects, undefined, 2);
      for (const [text, isWhole] of [
        [lines, true],
        [document, true],
        [list, true],
        [lines.slice(0, lines.lastIndexOf('{"end"')), false],
      ] as const) {
        const file = await readImport(Buffer.from(text));
        expect(plain(file.keys)).toEqual(plain(all));
        expect(file.warnings.length === 0).toBe(isWhole);
      }
    }),
    { numRuns: 200 },
  );
});

const base64 = (text: string): string => Buffer.from(text).toString("base64");
const ofEtcd = (key: string, value?: string): object => ({
  key: base64(key),
  create_revision: 2,
  mod_revision: 3,
  version: 1,
  ...(value === undefined ? {} : { value: base64(value) }),
});
const texts = async (file: string | Uint8Array, options?: ReadOptions): Promise<Record<string, string>> =>
  Object.fromEntries(
    Array.from((await readImport(Buffer.from(file as string), options)).keys, ({ key, value }) => [
      Buffer.from(key).toString(),
      Buffer.from(value).toString(),
    ]),
  );
const problem = (file: string | Uint8Array, options?: ReadOptions): Promise<string> =>
  readImport(Buffer.from(file as string), options).then(
    () => "none",
    (error: unknown) => (error as Error).message,
  );
const doubt = async (file: string | Uint8Array): Promise<string | undefined> =>
  (await readImport(Buffer.from(file as string))).warnings.join("\n") || undefined;

describe("keys from etcdctl", () => {
  const kvs = [ofEtcd("app/limit", "10"), ofEtcd("app/name", "K\u00f6ln"), ofEtcd("app/empty")];
  const expected = { "app/limit": "10", "app/name": "K\u00f6ln", "app/empty": "" };
  const answer = { header: { revision: 3 }, kvs, count: 3 };

  test("are decoded from a response, an array or JSON lines, compact or pretty-printed", async () => {
    for (const indent of [0, 2]) {
      const json = (value: unknown): string => JSON.stringify(value, undefined, indent);
      for (const file of [json(answer), json(kvs), kvs.map(json).join("\n")]) {
        expect(await texts(file)).toEqual(expected);
      }
    }
    expect(await doubt(JSON.stringify(answer))).toBeUndefined();
    expect(await doubt(JSON.stringify(kvs[0]))).toContain("does not include a key count");
  });

  test("are rejected without values, which would erase the stored values", async () => {
    expect(
      await problem(JSON.stringify({ header: {}, kvs: [ofEtcd("a"), ofEtcd("b")], count: 2 })),
    ).toContain("has a value");
  });

  test("an empty response yields no keys", async () => {
    expect(await texts('{"header":{"revision":3}}')).toEqual({});
  });
});

test("incomplete input is reported in every format", async () => {
  const line = '{"key":"a","value":"1"}';
  expect(await doubt(line)).toContain("may be truncated");
  expect(await doubt(`${line}\n{"end":true,"count":"2","more":false}`)).toContain(
    "declares 2 keys but contains 1",
  );
  expect(await doubt(`{"keys":[${line}],"count":"1","more":true}`)).toContain("one page");
  expect(
    await doubt(JSON.stringify({ header: {}, kvs: [ofEtcd("a", "1")], more: true, count: 9 })),
  ).toContain("declares 9");
  expect(await doubt(`${line}\n{"end":true,"count":"1","more":false}`)).toBeUndefined();
});

test("the result does not depend on how the file was saved", async () => {
  const file =
    '{"key":"app/name","value":"K\u00f6ln"}\r\n\r\n{"value":"10","key":"app/limit"}\r\n{"end":true}\r\n';
  const little = Buffer.from(file, "utf16le");
  for (const saved of [
    file,
    `\ufeff${file}`,
    little,
    Buffer.from(`\ufeff${file}`, "utf16le"),
    Buffer.from(little).swap16(),
  ])
    expect(await texts(saved)).toEqual({ "app/name": "K\u00f6ln", "app/limit": "10" });
});

test("errors include their position", async () => {
  expect(await problem('{"key":"a","value":"1"}\n{"key":"b"}\n')).toContain("Line 2");
  expect(await problem('{"key":"a","value":"1"}\n{"key":"a","value":"2"}\n')).toContain(
    'Line 2: duplicate key "a", first defined on line 1',
  );
  expect(await problem('{"key":"a","value":"1"}\nnonsense\n')).toContain("Line 2");
  expect(await problem('{"key":"","value":"1"}\n{"key":"b","value":""}\n')).toContain("Line 1");
  expect(await problem('{"key":"a","value":"1"}\n{"end":true}\n{"key":"b","value":"1"}\n')).toContain(
    "after the end",
  );
  expect(await problem('[{"key":"a","value":"1"},\n7]')).toBe(
    'Line 2: expected an object such as {"key": "app/port", "value": "5432"}.',
  );
  expect(await problem('{"key":"a","value":"1"}\n\n{"key":"b","value":10}')).toStartWith(
    'Line 3: "value" must be a string, not a number.',
  );
  expect(await problem('[{"key":"a","value":"1"},\n{"key":"b",\n"value":"1",}]')).toContain(
    "Line 3: trailing comma before }",
  );
  expect(await problem('{"key":"a","value":"1"}\n{"key":"b","val')).toContain("Line 2");
  expect(await problem(Buffer.concat([Buffer.from('{"key":"a","value":"1"}\n'), Buffer.alloc(9)]))).toContain(
    "Line 2: the file contains NUL bytes",
  );
  expect(await problem('{"key":"plain text!","create_revision":2,"value":"MQ=="}')).toContain("not base64");
  expect(await problem(Buffer.from([0xc3, 0xb6, 0xff, 0x0a]))).toContain("UTF-8");
});

test("entries without revisions get a warning if they look like base64", async () => {
  const entries = [{ key: base64("/shop/host"), value: base64("db-1") }];
  expect(await doubt(JSON.stringify(entries))).toContain("specify the format etcdctl-json");
  expect((await readImport(Buffer.from(JSON.stringify(entries)), { format: "json-list" })).warnings).toEqual(
    [],
  );
  expect(
    await doubt('[{"key": "host", "value": "prod"}, {"key": "app/name", "value": "shop"}]'),
  ).toBeUndefined();
});

test("a response of etcd's v2 API is rejected as such", async () => {
  const node = { key: "/shop/host", value: "db-1", modifiedIndex: 7 };
  for (const one of [node, { key: "/shop", dir: true, nodes: [node] }])
    expect(await problem(JSON.stringify({ action: "get", node: one }))).toContain("etcd's v2 API");
});

describe("keys from Consul", () => {
  test("are decoded, from consul kv export and from the HTTP API", async () => {
    const expected = { "web/port": "8443", "web/": "" };
    const exported = [
      { key: "web/port", flags: 0, value: base64("8443") },
      { key: "web/", flags: 0, value: "" },
    ];
    const fromApi = [
      { LockIndex: 0, Key: "web/port", Flags: 0, Value: base64("8443"), ModifyIndex: 9 },
      { LockIndex: 0, Key: "web/", Flags: 0, Value: null, ModifyIndex: 8 },
    ];
    const withQuotedFlags = exported.map((entry) => ({ ...entry, flags: "0" }));
    for (const entries of [exported, fromApi, withQuotedFlags]) {
      expect(await texts(JSON.stringify(entries, undefined, "\t"))).toEqual(expected);
      expect(await doubt(JSON.stringify(entries))).toBeUndefined();
    }
  });

  test("lose their flags with a warning, and must be base64", async () => {
    expect(await doubt('[{"key":"a","flags":42,"value":"MQ=="}]')).toContain("flags, which are not imported");
    expect(await problem('[{"key":"a","flags":0,"value":"plain text"}]')).toContain(
      'Line 1: "value" is not base64',
    );
  });
});

const formatOf = async (file: string | Uint8Array, options?: ReadOptions): Promise<string> =>
  (await readImport(Buffer.from(file as string), options)).format;

describe("every format", () => {
  const expected = { "shop/city": "K\u00f6ln", "shop/price": "1.10" };
  const pairs = Object.entries(expected);
  const laidOut = (value: unknown): string => `${JSON.stringify(value, undefined, 2)}\n`;
  const files = [
    ["json-map", laidOut(expected)],
    ["json-map", '{"shop": {\n"city": "K\u00f6ln",\n"price": 1.10}}\n'],
    ["yaml", "# prices\nshop:\n  city: K\u00f6ln\n  price: 1.10\n"],
    ["env", "# prices\nexport shop/city = 'K\u00f6ln'\nshop/price=1.10 # net\n"],
    ["etcdctl", "shop/city\nK\u00f6ln\nshop/price\n1.10\n"],
    [
      "etcdctl-json",
      laidOut({ header: { revision: 3 }, kvs: pairs.map((pair) => ofEtcd(...pair)), count: 2 }),
    ],
    ["consul", laidOut(pairs.map(([key, value]) => ({ key, flags: 0, value: base64(value) })))],
    ["json-list", laidOut(pairs.map(([key, value]) => ({ key, value })))],
  ] as const;

  test.each(files)("%s is detected with any line endings and encoding", async (format, text) => {
    for (const saved of [
      text,
      text.trimEnd(),
      `\ufeff${text.replaceAll("\n", "\r\n")}\x1a`,
      text.replaceAll("\n", "\r"),
      Buffer.from(text, "latin1"),
      Buffer.from(`\ufeff${text}`, "utf16le"),
      Buffer.from(text, "utf16le").swap16(),
      Buffer.from(Uint32Array.from(`\ufeff${text}`, (one) => one.codePointAt(0)!).buffer),
    ])
      expect([await formatOf(saved), await texts(saved)]).toEqual([format, expected]);
    expect(await texts(text, { format })).toEqual(expected);
  });

  slowTest("accepts or rejects corrupt input without crashing", async () => {
    const damage = fc.tuple(
      fc.constantFrom(...files),
      fc.nat(),
      fc.constantFrom(..."\n \"'{}[]:,#&*!\\=-?|\t"),
      fc.constantFrom(...formatChoices),
    );
    const outcomes = new Set<string>();
    for (const [[, text], offset, character, format] of await fc.sample(damage, { seed: 1, numRuns: 600 })) {
      const at = offset % text.length;
      for (const file of [text.slice(0, at), text.slice(0, at) + character + text.slice(at)])
        outcomes.add(
          await readImport(Buffer.from(file), { format }).then(
            () => "read",
            (error: Error) => error.name,
          ),
        );
    }
    expect(outcomes).toEqual(new Set(["read", "Problem"]));
  });
});

test("a legacy encoding is reported, and can be specified", async () => {
  const file = Buffer.from("a: 1\nb: \xc4\xe0\n", "latin1");
  expect(await doubt(file)).toContain('read as Windows-1252, so line 2 contains "\u00c4"');
  expect(await texts(file, { encoding: "windows-1251" })).toEqual({ a: "1", b: "\u0414\u0430" });
  expect(await texts(Buffer.from("a=\x80", "latin1"))).toEqual({ a: "\u20ac" });
  expect(await problem(file, { encoding: "utf-8" })).toBe("Line 2: the text is not valid UTF-8.");
  expect(await problem(file, { encoding: "klingon" })).toBe('Unknown encoding "klingon".');
});

test.each([
  [
    '{"big": 12345678901234567890, "exp": 1e3, "on": true, "a/": {"b": "1"}}',
    { big: "12345678901234567890", exp: "1e3", on: "true", "a/b": "1" },
  ],
  ['{"header": {"title": "x"}, "end": true}', { "header/title": "x", end: "true" }],
  ['{"key": "secret", "host": "h"}', { key: "secret", host: "h" }],
  [
    "a: no\nb: 010\nc: 12345678901234567890\nd: 2030-01-02\ne: a#b\n",
    { a: "no", b: "010", c: "12345678901234567890", d: "2030-01-02", e: "a#b" },
  ],
  [
    "base: &b\n  x: 1\n  y: 2\nprod:\n  y: 3\n  <<: *b\n",
    { "base/x": "1", "base/y": "2", "prod/x": "1", "prod/y": "3" },
  ],
  [
    'A=\nB=#f00\nC=\'$x \\n\'\nD="one\r\ntwo \\"\\$x"\nE=a=b: c',
    { A: "", B: "#f00", C: "$x \\n", D: 'one\ntwo "$x', E: "a=b: c" },
  ],
])("%j is read as written, without a warning", async (file, expected) => {
  expect([await texts(file), await doubt(file)]).toEqual([expected, undefined]);
});

test.each([
  ['{"a": null}', { a: "null" }, "Line 1: null is imported as literal text"],
  ['{"a": {},\n"b": {}}', {}, "Lines 1, 2: an empty object"],
  ["a: ~", { a: "~" }, "null is imported"],
  ["a: pass #word", { a: "pass" }, "treated as a comment"],
  ["a: &word", { a: "" }, "YAML anchor"],
  ["a:\n  port:80", { a: "port:80" }, "continues on the next line"],
  ['a: {"b": 1}', { "a/b": "1" }, "separate keys"],
  ['a: "C:\\temp"', { a: "C:\temp" }, "Windows path"],
  ["a: \u201cb\u201d", { a: "\u201cb\u201d" }, "typographic quotes"],
  ["A='1\n2'\nB=${HOME}/x", { A: "1\n2", B: "${HOME}/x" }, "Line 3: variables"],
  ['A="1\\n2"', { A: "1\n2" }, "converted to control characters"],
  ["/a\n1\r\n/b\n2\n", { "/a": "1", "/b": "2" }, "mixes line endings"],
  ["/a\n1\n\n \n", { "/a": "1" }, "Line 3: trailing blank lines"],
  ['A={"room": "Hall # 2"}', { A: '{"room": "Hall' }, "treated as a comment"],
  ["A=Hall # 2", { A: "Hall" }, "treated as a comment"],
  ['a: echo "Hall # 2"', { a: 'echo "Hall' }, "treated as a comment"],
  ["a.url=http\\://host", { "a.url": "http\\://host" }, "are not decoded"],
  ["a=K\\u00F6ln", { a: "K\\u00F6ln" }, "are not decoded"],
  ['A="K\\u00F6ln"', { A: "K\\u00F6ln" }, "are not decoded"],
  ["A= #f00", { A: "" }, "treated as a comment"],
  ["/a\n1\n/b\n\n", { "/a": "1", "/b": "" }, "Every second line"],
  ['[{"key":"a","value":"1","lease":"00000000000000a1"}]', { a: "1" }, "will not expire"],
])("%j is read with a warning", async (file, expected, warning) => {
  expect([await texts(file), await doubt(file)]).toEqual([expected, expect.stringContaining(warning)]);
});

test.each(['a="b"', "a: b\\:c"])("%j in a Java properties file is read with a warning", async (file) => {
  const { warnings } = await readImport(Buffer.from(file), { name: "app.properties" });
  expect(warnings).toEqual([expect.stringContaining("Java properties")]);
});

const aliasLevels = Array.from(
  { length: 30 },
  (_, at) => `l${at + 1}: &l${at + 1}\n  <<: [*l${at}, *l${at}]\n`,
);

slowTest.each([
  [" \n", "The file is empty"],
  ["key,value\na,1\n", "cannot detect the file format"],
  ["[server]\nport=80\n", "INI and TOML"],
  ['"ClusterID" : 1\n', "-w fields"],
  [Buffer.from(Bun.gzipSync("a: 1")), "compressed"],
  ['{"a": "1",\n"a": "2"}', 'Line 2: duplicate key "a"'],
  ['{"a/b": "1", "a": {"b": "2"}}', 'duplicate key "a/b"'],
  ['{"a": [1]}', '"a" is a list'],
  ['{"a": "\\ud800"}', "unpaired surrogate"],
  ['{"a": 010}', "Line 1: "],
  ['{"a":'.repeat(100), "nested more than 64 levels"],
  ['{"key": "a", "value": "1", "port": "2"}', "ambiguous"],
  ['{"port": "1", "keys": []}', "ambiguous"],
  [
    '[{"key":"a","flags":0,"value":"MQ=="},\n{"key":"b","value":"MQ=="}]',
    "Line 2: the entries have different formats",
  ],
  ["a:\n  b: 1\n  b: 2\n", 'Line 3: duplicate key "a/b", first defined on line 2'],
  ["a:\n- 1\n", '"a" is a list'],
  ["a: !secret\n", "quote values that start with !"],
  ["a: @daily\n", "starts with @ must be enclosed in quotes"],
  ["a: {{ name }}\n", "a key must be text"],
  ["a:\n\u00a0\u00a0b: 1\n", "Line 2: the line is indented with a no-break space"],
  ["a: &a\n  b: *a\n", "nested more than 64 levels"],
  [`l0: &l0 {}\n${aliasLevels.join("")}`, "exceed 64 MiB"],
  ["A=1\nA=2\n", 'Line 2: duplicate key "A"'],
  ["A=1\nB\n", "Line 2: expected NAME=value"],
  ['A="1\nB=2\n', "no closing quote"],
  ['A="1"2\n', "after the closing quote"],
  ["/a\none\ntwo\n/b\n1\n", "Line 3: expected the next key"],
  ["/a\none\ntwo\nthree\n/b\n1\n", "Line 3: expected the next key"],
  ["/a\none\n\n/b\n1\n", "Line 3: expected a key"],
  ["/a\n1\n/b\n", "no value line"],
  ["a:\n  b:\u00a01\n  c: 2\n", "Line 2: a no-break space follows the colon"],
  ["/a\n\n/b\n\n", "--keys-only"],
  ["/a\n/b\n/c\n/d\n", "list of keys without values"],
  ["/registry/pods/a\nk8s\0\n", "Line 2: the file contains NUL bytes"],
])("rejection %# states the cause and the supported formats", async (file, cause) => {
  await expect(readImport(Buffer.from(file as string))).rejects.toMatchObject({
    message: expect.stringContaining(cause),
    details: { fix: expect.stringContaining(supportedFormats) },
  });
});

test("options resolve ambiguous input", async () => {
  const ambiguous = '{"key": "a", "value": "1", "port": "2"}';
  expect(await texts(ambiguous, { format: "json-map" })).toEqual({ key: "a", value: "1", port: "2" });
  expect(await texts(ambiguous, { format: "json-list" })).toEqual({ a: "1" });
  expect(await texts('[{"key":"a","flags":0,"value":"MQ=="}]', { format: "json-list" })).toEqual({
    a: "MQ==",
  });
  expect(await texts("foo\nbar\nbaz\n1\n", { format: "etcdctl" })).toEqual({ foo: "bar", baz: "1" });
  expect(await texts("{\na: 1,\nb: 2\n}\n", { name: "keys.YML" })).toEqual({ a: "1", b: "2" });
  for (const file of ['{"a": ["x", {"b": 1}]}', "a:\n- x\n- b: 1\n"])
    expect(await texts(file, { indexLists: true })).toEqual({ "a/0": "x", "a/1/b": "1" });
});

test("a YAML value that was read as a comment gets a warning", async () => {
  expect(await doubt("a: 1\ncolor: #00ff00\n")).toContain("Line 2: the text after # is treated as a comment");
  expect(await doubt('a: # none\nb: "" #none\nc: "#00ff00"\nd:\n#e: 1\n')).toBeUndefined();
});

slowTest("an entry that would need much memory to parse is rejected", async () => {
  expect(await problem(`[{"key":"a","value":"","more":[${"{},".repeat(100_000)}{}]}]`)).toContain(
    "too many fields",
  );
  const escapes = '\\"'.repeat(200_000);
  expect((await texts(`{"key":"a","value":"${escapes}"}`))["a"]).toHaveLength(200_000);
  await expect(readImport(Buffer.from(`a: |\n${"  \n".repeat(300_001)}`))).rejects.toThrow("300,000 lines");
  await expect(readImport(Buffer.from(`a: 1\n${"#\n".repeat(110_000)}`))).rejects.toThrow(
    "too large to parse",
  );
});
