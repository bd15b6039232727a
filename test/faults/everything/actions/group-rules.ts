/** Console sessions from single sign-on, while the group rules change. */
import { Visitor } from "../../../console/visitor";
import type { ClusterMember } from "../../../tools/cluster";
import { TestIssuer } from "../../../tools/issuer";
import { change, choose, persist, viaRest } from "../change";
import { checkEverywhere, readKeys } from "../checks/effects";
import { shuffled } from "../draw";
import { newName, newPrefix } from "../scratch";
import type { World } from "../world";

function setIssuers(world: World, ...added: object[]): Promise<void> {
  const setup = { issuers: [world.pod.issuer, ...added] };
  return change(world, "change the issuers", [viaRest("POST", "/apply", { setup, prune: true })]);
}

/** The groups do not fit into the session's cookie. A rule with less access is added or moved above the one that matched. */
export async function narrowGroupRules(world: World): Promise<void> {
  // The pod's provider refuses every sign-in.
  const provider = world.resources.adopt(new TestIssuer(), (one) => one.stop());
  const groups = Array.from({ length: 200 }, () => crypto.randomUUID());
  provider.acceptSignIns({ groups, exp: world.calendar.nowMs() / 1_000 + 3_600 });
  const issuer = { name: newName("people"), url: provider.url, audience: "keelson", clientId: "keelson" };
  const [first, second] = shuffled(world.rng, groups);
  const wide = { group: first, user: "root" };
  const narrow = { group: second, user: "pod" };
  await setIssuers(world, { ...issuer, rules: choose(world, "group rules", [[wide], [wide, narrow]]) });

  const [prefix, readers] = [newPrefix(), new Map<ClusterMember, () => Promise<Response>>()];
  async function mayRead(at: ClusterMember): Promise<boolean> {
    const response = await readers.get(at)!();
    const [status, text] = [response.status, await response.text()];
    if (![200, 401, 403].includes(status)) throw new Error(`${status} ${text}`);
    return status === 200;
  }
  async function signIn(at: ClusterMember): Promise<void> {
    // A member that is behind may not know the issuer yet.
    await readKeys(world, prefix, at);
    const visitor = new Visitor(at.clientUrl);
    const { status, text } = await visitor.get(`/ui/login/${issuer.name}`);
    if (status !== 200) throw new Error(`${status} ${text}`);
    const session = await visitor.stream("/ui/api/session");
    if (!session.ok) throw new Error(`${session.status} ${await session.text()}`);
    const { formToken } = (await session.json()) as { formToken: string };
    const headers = { accept: "application/json", "x-form-token": formToken };
    readers.set(at, () => visitor.stream(`/ui/api/v1/keys?prefix=${prefix}`, headers));
  }
  for (const member of world.members.serving) await persist(world, "sign in", signIn, member);
  const what = "access of a session with many groups";
  await checkEverywhere(world, "access is as granted", what, mayRead, true);
  await setIssuers(world, { ...issuer, rules: [narrow, wide] });
  await checkEverywhere(world, "removed access stays removed", what, mayRead, false);
  await setIssuers(world);
}
