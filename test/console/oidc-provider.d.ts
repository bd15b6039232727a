/** The package has no types. These cover what the tests use. */
declare module "oidc-provider" {
  export default class Provider {
    constructor(issuer: string, configuration: object);
    use(middleware: (context: { body: unknown }, next: () => Promise<void>) => Promise<void>): void;
    callback(): import("node:http").RequestListener;
  }
}
