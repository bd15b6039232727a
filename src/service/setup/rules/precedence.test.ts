import { expect, test } from "bun:test";
import { describeClusterRules, keepRestriction, overtakenBy } from "./precedence";
import { accessByName, formatRules, parseRule, words } from "./test-support";

// Each row examines the cluster's first rule. Among the merged rules, "kept" is that rule as a narrower replacement.
test.each([
  // rule, previous file, cluster, merged rules, result
  ["an added restriction stays", "x:root", "y:a x:root", "x:root", "y:a x:root"],
  ["a moved restriction stays", "x:root y:a", "y:a x:root", "x:root y:a", "y:a x:root"],
  ["a moved replacement stays", "x:root y:a", "y:ab x:root", "x:root kept", "y:ab x:root"],
  ["a restriction stays above all overtaken rules", "z:b x:a", "y:ab z:b x:a", "z:b x:a", "y:ab z:b x:a"],
  ["a new rule of the file may precede it", "x:a", "y:ab x:a", "z:root x:a", "z:root y:ab x:a"],
  ["a wider rule is undone", "x:a", "y:root x:a", "x:a", "x:a"],
  ["equal access is not a restriction", "x:a", "y:a x:a", "x:a", "x:a"],
  ["unrelated access is not a restriction", "x:a", "y:b x:a", "x:a", "x:a"],
  ["an address restricts a group", "x:root", "y@:a x:root", "x:root", "y@:a x:root"],
  ["an address restricts no other address", "x@:root", "y@:a x@:root", "x@:root", "x@:root"],
  ["an edit may change the file's own order", "y:a x:root", "y:a x:root", "x:root y:a", "x:root y:a"],
  ["an edit that adds the rule wins", "x:root", "y:a x:root", "x:root y:a", "x:root y:a"],
  ["an edit that changes the rule wins", "x:root y:a", "y:a x:root", "x:root y:b", "x:root y:b"],
  ["an edit that drops the rule wins", "x:root y:a", "y:a x:root", "x:root", "x:root"],
])("%s", (_, previous, cluster, merged, result) => {
  const inCluster = words(cluster).map((id) => ({ id, grant: parseRule(id) }));
  const rules = words(merged).map((text) => (text === "kept" ? inCluster[0]!.grant : parseRule(text)));
  const [upper, ...below] = describeClusterRules(inCluster, new Set(words(previous)), rules);
  const kept = keepRestriction(rules, upper!, overtakenBy(upper!, below), accessByName);
  expect(formatRules(kept?.rules ?? rules)).toBe(result);
});
