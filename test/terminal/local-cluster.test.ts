/** The cluster of `keelson init local`, started with the commands that it prints. */
import { expect, test } from "bun:test";
import { freePorts, scratchDir } from "../tools/server";
import { Terminal } from "../tools/terminal";
import { shell, waitingFunctions } from "./programs";

test("the local cluster has TLS, users and backups, a wiped member is replaced, and a fourth joins", async () => {
  const cwd = scratchDir("local");
  const directory = String.raw`./a\ \"b\"\ \$c`;
  const steps = (await shell(`keelson init local ${directory}`, {}, cwd)).out;
  const starts = steps.match(/keelson --config-file .*&$/gm)!;
  const ports = await freePorts(6);
  const edits = [2379, 22379, 32379, 2380, 22380, 32380].map((port, at) => `s/:${port}\\b/:_${ports[at]}/g`);
  const script = `${waitingFunctions}
    trap 'kill -KILL $(jobs -p); wait' EXIT
    sed -i '${edits.join("; ")}; s/:_/:/g' ${directory}/m?.yaml
    export KEELSON_ENDPOINTS=127.0.0.1:${ports[0]} ETCDCTL_CACERT=${directory}/secrets/certs/ca.crt
    root() { ETCDCTL_USER=root ETCDCTL_PASSWORD=$(${/Password: (.*)/.exec(steps)![1]}) keelson "$@"; }
    ${starts.join("\n")}
    third=$!
    await 'root ctl put greeting hello'
    keelson ctl get greeting 2>&1 | grep -o 'user name is empty'
    await '[ -n "$(find . -path "*/backups/*" -name "*.db")" ]'
    await 'root ctl member list | grep m3'
    before=$(root ctl member list | grep m3)
    kill $third; wait $third; rm -r ${directory}/data/m3
    ${starts[2]}
    await 'root ctl member list | grep "m3.*false$" | grep -vF "$before"'
    # A learner refuses reads, and m3 may hear of its promotion later than m1.
    await 'root ctl --endpoints 127.0.0.1:${ports[2]} get greeting'
    root ctl --endpoints 127.0.0.1:${ports[2]} get greeting
    eval "exec $(root scale 4 2>/dev/null | grep '^  keelson ')" >m4.log 2>&1 &
    await 'root ctl member list | grep "m4.*false$"'`;
  expect((await shell(script, {}, cwd)).out).toBe("user name is empty\ngreeting\nhello\n");
});

test("a member that logs to a file shows on the terminal why it cannot start", async () => {
  const cwd = scratchDir("local");
  using taken = Bun.listen({ hostname: "127.0.0.1", port: 0, socket: { data() {} } });
  const [one, two, three] = await freePorts(3);
  const edits = `s/:2379$/:_${taken.port}/; s/:2380/:_${one}/; s/:22380/:_${two}/; s/:32380/:_${three}/; s/:_/:/g`;
  await shell(`keelson init local .; sed -i '${edits}' m1.yaml`, {}, cwd);
  using terminal = new Terminal(200);
  await terminal.start(`keelson --config-file ${cwd}/m1.yaml`);
  await terminal.shows(new RegExp(`^keelson: .*${taken.port}.*\\nexit 1`));
});
