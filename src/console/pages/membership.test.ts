import { expect, test } from "bun:test";
import { checkedPeerUrls } from "../../base/net/peer-url";
import { peerUrlsOf } from "./new-member";

test.each([
  "https://db-4:443",
  "http://db-4:80",
  "HTTP://db-4:2380/",
  "http://a:1,\nhttp://b:1",
  "unix://db-4:2380",
])("the form and the service accept the peer URL %j", (text) => {
  const { urls, problem } = peerUrlsOf(text);
  expect(problem).toBeUndefined();
  expect(checkedPeerUrls(urls)).toEqual([...urls]);
});

test.each(["https://db-4", "http://db-4:0", "http://me@db-4:2380", "http://db-4:2380?a"])(
  "the form refuses %s, as the service would",
  (text) => {
    expect(peerUrlsOf(text).problem).toStartWith("Invalid URL");
  },
);
