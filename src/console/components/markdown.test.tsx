/** @jsxImportSource #console */
import { expect, test } from "bun:test";
import { assetAnswer } from "../assets";
import { topics } from "../manual";
import { markdown, slugOf } from "./markdown";

test("Markdown is rendered to the console's markup, and embedded HTML is escaped", () => {
  const { title, headings, body } = markdown(
    "# Title\n\n## Who & what\n\nA `<b>` and **bold** [place](/ui/keys) <script>alert(1)</script>\n\n- one\n- two\n\n" +
      "| a | b |\n| - | - |\n| 1 | `x|y` |\n\n```sh\necho '<i>'\n```\n",
  );
  expect(title).toBe("Title");
  expect(headings).toEqual(["Who & what"]);
  expect(body.text).toContain('<h2 id="who-what">Who &amp; what</h2>');
  expect(body.text).toContain("<code>&lt;b&gt;</code>");
  expect(body.text).toContain('<a href="/ui/keys">place</a>');
  expect(body.text).toContain("<li>one</li>");
  expect(body.text).toContain("echo &#39;&lt;i&gt;&#39;");
  expect(body.text).not.toMatch(/<script|<i>|<b>/);
});

test("cells of a wide table are labelled with their column, because phones hide the header", () => {
  const { body } = markdown("# T\n\n| Load | Keelson | `etcd` |\n| - | - | - |\n| put | 1 | 2 |\n");
  expect(body.text).toContain('<td data-label="Keelson">1</td><td data-label="etcd">2</td>');
});

test("links between manual pages resolve", () => {
  const { body } = markdown("# T\n\n[a](rest.md#the-token), [b](startup-errors.md), [c](../x.md)");
  expect(body.text).toBe(
    '<p><a href="/ui/help/rest#the-token">a</a>, <a href="/ui/help/startup-errors">b</a>, c</p>',
  );
});

test("links from and to the changelog resolve", () => {
  const { body } = markdown("# T\n\n[a](web/docs/rest.md#jobs), [b](../../CHANGELOG.md)");
  expect(body.text).toBe('<p><a href="/ui/help/rest#jobs">a</a>, <a href="/ui/help/changelog">b</a></p>');
});

test("the manual has no broken links", () => {
  const pages = new Map(topics.map(({ name, text }) => [name, text]));
  let links = 0;
  for (const [name, { body }] of pages) {
    for (const [, page = "", part = ""] of body.text.matchAll(
      /href="(?:\/ui\/help\/([\w-]+))?(?:#([\w-]+))?"/g,
    )) {
      const target = pages.get(page === "" ? name : page);
      const found =
        target !== undefined && (part === "" || new RegExp(`<h[23] id="${part}">`).test(target.body.text));
      expect([name, page, part, found]).toEqual([name, page, part, true]);
      links++;
    }
  }
  expect(links).toBeGreaterThan(50);
});

test("every picture of the manual is served, and any other is replaced by its description", async () => {
  const sources = topics.flatMap(({ text }) => text.body.text.match(/(?<=<img src=")[^"]*/g) ?? []);
  expect(sources).toHaveLength(topics.flatMap(({ text }) => text.source.match(/!\[/g) ?? []).length);
  expect(sources).not.toEqual([]);
  for (const source of sources) {
    const type = source.endsWith(".svg") ? "image/svg+xml; charset=utf-8" : "image/png";
    expect((await assetAnswer(source, "gzip"))?.headers).toMatchObject({ "content-type": type });
  }
  expect(markdown("# T\n\n![a <b>](https://elsewhere/x.png)").body.text).toBe("<p>a &lt;b&gt;</p>");
});

test.each([
  ["images/keys.png", 'width="1200" height="710"'],
  ["images/timeline.svg", 'width="680" height="330"'],
])("%s is shown with its size", (link, size) => {
  expect(markdown(`# T\n\n![a](${link})`).body.text).toContain(size);
});

test("a comment is hidden, and other HTML is shown as text", () => {
  expect(markdown("# T\n\n<!-- test: tour -->\n\na\n\n<div>b</div>").body.text).toBe(
    "<p>a</p>&lt;div&gt;b&lt;/div&gt;",
  );
});

test("links to anything but pages are rendered as text", () => {
  for (const href of ["javascript:alert(1)", "//evil", "data:text/html,x", "http://elsewhere/"]) {
    expect(markdown(`# T\n\n[x](${href})`).body.text).toBe("<p>x</p>");
  }
  expect(slugOf("From one member to three")).toBe("from-one-member-to-three");
});
