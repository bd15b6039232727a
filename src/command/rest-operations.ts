/**
 * Gives a command's REST requests the types that the server declares. The method and the path select the operation, so
 * a command cannot name a path that does not exist, or read a field that the operation's schema lacks.
 *
 * The query and the body of a request are not checked. Responses are not validated at runtime, and members of the
 * previous release omit newer fields.
 */
import type { DeclaredOperation } from "../rest/operations/all";
import type { BodyOf } from "../rest/response-types";

export type Method = DeclaredOperation["method"];

type OperationOf<Verb extends Method> = Extract<DeclaredOperation, { readonly method: Verb }>;

/** Turns a template such as "/jobs/{id}" into the type of its paths. */
type Filled<Template> = Template extends `${infer Start}{${string}}${infer Rest}`
  ? `${Start}${string}${Filled<Rest>}`
  : Template;

export type Query = "" | `?${string}`;
export type WithQuery<Path extends string> = `${Path}${Query}`;

/** The paths, relative to `/api/v1`, that have an operation with this method. */
export type PathOf<Verb extends Method> = WithQuery<Filled<OperationOf<Verb>["path"]> & string>;

type WithoutQuery<Path> = Path extends `${infer Start}?${string}` ? Start : Path;

type Segments<Path> = Path extends `${infer First}/${infer Rest}` ? [First, ...Segments<Rest>] : [Path];

/** Compares by segment, because the parameter of "/moments/{name}" must not also match "/moments/a/keys". */
type ResponsesAt<Operation, Path> = Operation extends {
  readonly path: infer Template;
  readonly answers: infer All;
}
  ? Segments<WithoutQuery<Path>> extends Segments<Filled<Template>>
    ? All[keyof All]
    : never
  : never;

/** `Path` if it matches an operation segment by segment, which {@link PathOf} alone cannot express. Otherwise `never`. */
export type Existing<Verb extends Method, Path extends string> = Path extends unknown
  ? [ResponsesAt<OperationOf<Verb>, Path>] extends [never]
    ? never
    : Path
  : never;

/** Anything may be assigned from `never`, so a path without a JSON response must not have that type. */
type UnknownIfNever<Body> = [Body] extends [never] ? unknown : Body;

/** The body of a successful response. It is a union if the operation has several, as for a dry run and a job. */
export type ResponseOf<Verb extends Method, Path> = Path extends string
  ? UnknownIfNever<BodyOf<ResponsesAt<OperationOf<Verb>, Path>>>
  : never;
