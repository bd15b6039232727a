import { expect, test } from "bun:test";
import { targetOf } from "./dial";

test("an invalid URL that an earlier release committed is logged, and is not fatal", () => {
  for (const url of ["unix://a%zz", "unix:///run/%00", "http://10.0.0.256:2380", "http://a%zz:2380", ""]) {
    expect(targetOf(url)).toBeString();
  }
  expect(targetOf("unix://m4:2380")).toEqual({
    place: { path: "m4:2380" },
    isSecure: false,
    authority: "localhost",
  });
});
