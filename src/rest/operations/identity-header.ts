/** The request header with age identities. A query parameter would end up in logs. */
import type { Identity } from "../../base/crypto/age/keys";
import { identitiesOf } from "../../service/restore/identities";
import type { RestRequest } from "../operation";

export const identityHeader = {
  "Keelson-Identity": {
    description:
      "Comma-separated age private keys (AGE-SECRET-KEY-1...) for decrypting files. The keys are not " +
      "stored. Send this header only over TLS.",
  },
};

export function identitiesIn(request: Pick<RestRequest<unknown, unknown, unknown>, "header">): Identity[] {
  return identitiesOf(request.header("keelson-identity"));
}
