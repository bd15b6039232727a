import { expect, test } from "bun:test";
import { parseCommandLine } from "./parse";

const join = "--join=http://127.0.0.1:1";

test.each([[{ ETCDCTL_USER: "root:a:b" }], [{ ETCDCTL_USER: "root", ETCDCTL_PASSWORD: "a:b" }]])(
  "--join takes %j",
  (variables) => {
    expect(parseCommandLine([join], variables)).toMatchObject({
      options: { joinLogin: { user: "root", password: "a:b" } },
    });
  },
);

test.each([
  [`${join} --join-user=root:hunter2`, "takes a name alone"],
  [`${join} --join-password-file=p`, "goes together with --join-user"],
  ["--join-user=root", "goes together with --join"],
])("%s is refused", (flags, reason) => {
  const answer = JSON.stringify(parseCommandLine(flags.split(" "), {}));
  expect(answer).toContain(reason);
  expect(answer).not.toContain("hunter2");
});
