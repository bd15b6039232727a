/** The common prefix of all REST API paths. */
export const basePath = "/api/v1";
