import { expect, test } from "bun:test";
import * as fc from "fast-check";
import { Form } from "./form";
import { formFieldsMax } from "./form-parts";
import { actions } from "./pages";

const urlEncoded = (text: string) => Form.read("application/x-www-form-urlencoded", Buffer.from(text));
const multipart = (text: string) => Form.read("multipart/form-data; boundary=b", Buffer.from(text, "latin1"));
const part = (content: string) => `--b\r\nContent-Disposition: form-data; name="a"\r\n\r\n${content}\r\n`;

test("multipart forms from the runtime's encoder are read byte for byte", async () => {
  const bytes = fc.array(fc.constantFrom(0, 0x0a, 0x0d, 0x2d, 0xff)).map((all) => Uint8Array.from(all));
  await fc.assert(
    fc.property(fc.array(fc.string()), bytes, async (texts, file) => {
      const data = new FormData();
      for (const text of texts) data.append("text", text);
      data.append("file", new File([file], 'a "ü"; name=b.json'));
      const sent = new Response(data);
      const form = await Form.read(sent.headers.get("content-type")!, await sent.bytes());
      expect(form.all("text")).toEqual(texts);
      expect(form.file("file")).toEqual({ name: 'a "ü"; name=b.json', bytes: Buffer.from(file) });
    }),
  );
});

test("escapes and delimiters are found wherever a long value is split", async () => {
  for (let length = 256 * 1024 - 60; length <= 256 * 1024 + 3; length++) {
    const filler = "x".repeat(length);
    expect((await urlEncoded(`a=${filler}%C3%BC+&&b`)).text("a")?.slice(length)).toBe("ü ");
    expect((await multipart(`${part(filler)}--b--`)).bytes("a")).toHaveLength(length);
  }
});

test("the number of fields is limited, empty ones included", async () => {
  expect((await urlEncoded("a&".repeat(formFieldsMax))).all("a")).toHaveLength(formFieldsMax);
  expect((await multipart(`${part("").repeat(formFieldsMax)}--b--`)).all("a")).toHaveLength(formFieldsMax);
  const tooMany = "more than 2000 fields";
  await expect(urlEncoded("a&".repeat(formFieldsMax + 1))).rejects.toThrow(tooMany);
  await expect(urlEncoded("&".repeat(formFieldsMax + 1))).rejects.toThrow(tooMany);
  await expect(multipart(`${part("").repeat(formFieldsMax + 1)}--b--`)).rejects.toThrow(tooMany);
});

test("malformed forms are rejected with the cause", async () => {
  await expect(urlEncoded("a=%4")).rejects.toThrow("percent-encoding");
  await expect(urlEncoded("a".repeat(300))).rejects.toThrow("field name");
  await expect(multipart(part("x"))).rejects.toThrow("truncated");
  await expect(multipart("--b\r\nX: y\r\n\r\n\r\n--b--")).rejects.toThrow("no name");
  await expect(multipart(`--b\r\n${"X: y\r\n".repeat(1_000)}\r\n\r\n--b--`)).rejects.toThrow("too long");
  await expect(Form.read("multipart/form-data; x=y", Buffer.alloc(0))).rejects.toThrow("boundary");
});

test("only users who may write can send large forms", () => {
  const large = actions.filter(
    ({ bodyBytesMax, streamed }) => bodyBytesMax !== undefined || streamed === true,
  );
  expect(new Set(large.map(({ permission }) => permission))).toEqual(new Set(["write", "root"]));
});
