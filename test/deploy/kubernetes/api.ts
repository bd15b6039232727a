/** A minimal client of the Kubernetes API. */
import type { Claim, DataObject, EndpointSlice, KubeObject, Pod, Service } from "./objects";

export class ApiError extends Error {
  constructor(
    readonly status: number,
    message: string,
  ) {
    super(message);
  }
}

/** For requests about an object that may have been deleted or replaced meanwhile. */
export function ignoreGone(error: unknown): void {
  const isGone =
    error instanceof ApiError && ([404, 409].includes(error.status) || /metadata\.uid/.test(error.message));
  if (!isGone) throw error;
}

export function pathOf(resource: string, { metadata }: KubeObject): string {
  return `/api/v1/namespaces/${metadata.namespace}/${resource}/${metadata.name}`;
}

export class Api {
  readonly #closed = new AbortController();

  constructor(
    readonly url: string,
    private readonly token: string,
    private readonly ca: string,
  ) {}

  async request<Answer>(method: string, path: string, body?: object): Promise<Answer> {
    return (await (await this.#fetch(method, path, body)).json()) as Answer;
  }

  /** Keeps `objects` equal to the collection at `path`, by "namespace/name", until {@link close}. */
  async mirror<Item extends KubeObject>(
    path: string,
    objects: Map<string, Item>,
    onChange: () => void,
  ): Promise<void> {
    try {
      // A watch without a resource version begins with the current objects.
      const response = await this.#fetch("GET", `${path}?watch=true&timeoutSeconds=86400`);
      let pending = "";
      for await (const text of response.body!.pipeThrough(new TextDecoderStream())) {
        const lines = (pending + text).split("\n");
        pending = lines.pop()!;
        for (const line of lines) {
          const { type, object } = JSON.parse(line) as { type: string; object: Item };
          if (type === "ERROR") throw new Error(line);
          const key = `${object.metadata.namespace}/${object.metadata.name}`;
          if (type === "DELETED") objects.delete(key);
          else objects.set(key, object);
        }
        onChange();
      }
      throw new Error(`the API server ended the watch of ${path}`);
    } catch (error) {
      if (!this.#closed.signal.aborted) throw error;
    }
  }

  close(): void {
    this.#closed.abort();
  }

  async #fetch(method: string, path: string, body?: object, retries = 10): Promise<Response> {
    const response = await fetch(this.url + path, {
      method,
      headers: {
        authorization: `Bearer ${this.token}`,
        "content-type": method === "PATCH" ? "application/merge-patch+json" : "application/json",
      },
      ...(body && { body: JSON.stringify(body) }),
      tls: { ca: this.ca },
      signal: this.#closed.signal,
      timeout: false,
    });
    // The API server answers with 429 while it reloads a cache. Kubernetes' own clients retry too.
    if (response.status === 429 && retries > 0) {
      await Promise.all([response.text(), Bun.sleep(1_000)]);
      return this.#fetch(method, path, body, retries - 1);
    }
    if (!response.ok) throw new ApiError(response.status, `${method} ${path}: ${await response.text()}`);
    return response;
  }
}

/** The objects of all namespaces that a node needs, by "namespace/name". */
export class Cache {
  readonly pods = new Map<string, Pod>();
  readonly claims = new Map<string, Claim>();
  readonly secrets = new Map<string, DataObject>();
  readonly configMaps = new Map<string, DataObject>();
  readonly services = new Map<string, Service>();
  readonly endpointSlices = new Map<string, EndpointSlice>();

  /** Resolves when `api` is closed. */
  async follow(api: Api, onChange: () => void): Promise<void> {
    await Promise.all([
      api.mirror("/api/v1/pods", this.pods, onChange),
      api.mirror("/api/v1/persistentvolumeclaims", this.claims, onChange),
      api.mirror("/api/v1/secrets", this.secrets, onChange),
      api.mirror("/api/v1/configmaps", this.configMaps, onChange),
      api.mirror("/api/v1/services", this.services, onChange),
      api.mirror("/apis/discovery.k8s.io/v1/endpointslices", this.endpointSlices, onChange),
    ]);
  }

  /** The decoded data of a Secret or ConfigMap. */
  data(kind: "secrets" | "configMaps", namespace: string, name: string): Record<string, string> | undefined {
    const object = this[kind].get(`${namespace}/${name}`);
    const decode = (text: string) => (kind === "secrets" ? Buffer.from(text, "base64").toString() : text);
    return (
      object &&
      Object.fromEntries(Object.entries(object.data ?? {}).map(([key, text]) => [key, decode(text)]))
    );
  }
}
