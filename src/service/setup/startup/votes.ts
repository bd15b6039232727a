/**
 * Checks whether a majority of the voters run with the same file as this member (rule 1 in `service/setup/README.md`).
 */
import { hash } from "node:crypto";
import { Type } from "@sinclair/typebox";
import { hex16 } from "../../../base/ids";
import type { MemberWith } from "../../../member/member";
import { json, noBody, peerMethod } from "../../../member/requests/peer-method";
import type { PasswordHashes } from "../password-hashes";
import type { Source } from "./sources";

const VoteShape = Type.Object({ hash: Type.String() });
export const voteMethods = {
  file: peerMethod("setup-file-vote", noBody, json(VoteShape), 1_000),
  flags: peerMethod("backup-flags-vote", noBody, json(VoteShape), 1_000),
};

/** The names of the voters, split by whether they run with this member's file. */
export interface Tally {
  readonly same: readonly string[];
  /** Includes voters that have no file or have not responded. */
  readonly others: readonly string[];
}

export class Votes {
  readonly #digest: string;

  constructor(
    private readonly member: MemberWith<"cluster" | "state">,
    private readonly source: Source,
    private readonly passwords: PasswordHashes,
  ) {
    this.#digest = hash("sha256", JSON.stringify(source.file), "base64");
    member.calls.answer(voteMethods[source.name], async () => ({ hash: await this.ownHash() }));
  }

  /** The digest includes the passwords, so only its bcrypt hash is sent or stored. */
  ownHash(): Promise<string> {
    return this.passwords.hash("", this.#digest);
  }

  isOwn(fileHash: string): Promise<boolean> {
    return this.passwords.matches(this.#digest, Buffer.from(fileHash));
  }

  async count(): Promise<Tally> {
    const { member, source } = this;
    const agreeing = new Set([member.id]);
    for (const { id, response } of await member.calls.callAll(voteMethods[source.name], undefined))
      if (id !== member.id && response !== undefined && (await this.isOwn(response.hash))) agreeing.add(id);
    // Read the voters after the calls, to include a learner that was promoted meanwhile.
    const voters = member.state.cluster.members().filter(({ isLearner }) => !isLearner);
    const namesOf = (isSame: boolean): string[] =>
      voters.flatMap(({ ID, name }) => (agreeing.has(ID) === isSame ? name || hex16(ID) : [])).sort();
    return { same: namesOf(true), others: namesOf(false) };
  }
}
