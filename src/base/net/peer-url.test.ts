import { expect, test } from "bun:test";
import { checkedPeerUrls, urlFormProblemOf } from "./peer-url";

test("dialable URLs are accepted and sorted", () => {
  const urls = [
    "unix://m4:2380",
    "unix:///run/a%20b",
    "http://[::1]:2380",
    "http://m_4:2380",
    "https://M4:1",
    "https://m4:443",
  ];
  expect(checkedPeerUrls([...urls, urls[0]!])).toEqual([...urls].sort());
  expect(urls.filter(urlFormProblemOf)).toEqual([]);
});

test.each([
  // An accepted URL stays in the log, and every member would read it at each start.
  "unix://a%zz",
  "unix:///run/%00",
  `unix:///${"a".repeat(200)}`,
  "http://10.0.0.256:2380",
  "http://a%zz:2380",
  "http://[fe80::1%1]:2380",
  "http://m4:0",
  "http://m4:65536",
  "http://m4:2380/path",
  "ftp://m4:2380",
])("%s is refused", (url) => {
  expect(() => checkedPeerUrls([url])).toThrow("given member URLs are invalid");
});

test.each([
  ["m4:2380", "URL scheme must be http, https, unix, or unixs"],
  ["http://m4", 'URL address does not have the form "host:port"'],
  ["http://m4:2380/", "URL must not contain a path"],
])("%s is refused in etcdctl's words", (url, problem) => {
  expect(urlFormProblemOf(url)).toBe(problem);
});
