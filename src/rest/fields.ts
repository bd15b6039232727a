/** JSON schemas of fields that have a description, and no properties of their own. */
import { type StringOptions, type TSchema, Type } from "@sinclair/typebox";

export const text = (description: string, rules: StringOptions = {}) =>
  Type.String({ ...rules, description });
export const texts = (description: string) => Type.Array(Type.String(), { description });
export const boolean = (description: string) => Type.Boolean({ description });
export const integer = (description: string) => Type.Integer({ description });
export const number = (description: string) => Type.Number({ description });
export const list = <Item extends TSchema>(description: string, item: Item) =>
  Type.Array(item, { description });
export const optionalText = (description: string, rules?: StringOptions) =>
  Type.Optional(text(description, rules));
export const optionalTexts = (description: string) => Type.Optional(texts(description));
export const optionalBoolean = (description: string) => Type.Optional(boolean(description));
export const optionalInteger = (description: string) => Type.Optional(integer(description));
export const optionalNumber = (description: string) => Type.Optional(number(description));
export const optionalTime = (description: string) => optionalText(description, { format: "date-time" });
export const optionalList = <Item extends TSchema>(description: string, item: Item) =>
  Type.Optional(list(description, item));
