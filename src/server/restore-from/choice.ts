/** All that founders must agree on to get the same first state. One founder makes it, and the others receive it as text. */
import { Type } from "@sinclair/typebox";
import { ExactPointShape } from "../../backup/recovery";
import { jsonCodec, type JsonOf, optional } from "../../state/database/codecs";
import { AncestorShape, LastRecipientsShape, RestoredShape } from "../../state/lineage";

const ChoiceShape = Type.Object({
  point: ExactPointShape,
  ancestors: Type.Array(AncestorShape),
  restored: RestoredShape,
  isCopy: optional(Type.Boolean()),
  lastRecipients: optional(LastRecipientsShape),
});
export type Choice = JsonOf<typeof ChoiceShape>;

export const choiceCodec = jsonCodec(ChoiceShape);
