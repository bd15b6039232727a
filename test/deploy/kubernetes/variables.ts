/** The environment of a container, and the expansion of `$(NAME)`. */
import type { Cache } from "./api";
import type { ContainerSpec, Pod } from "./objects";
import { dataOf } from "./volumes";

/** Unknown variables stay as they are, and `$$` is a dollar sign. */
export function expand(text: string, env: Readonly<Record<string, string>>): string {
  return text.replaceAll(/\$\$|\$\(([^)]*)\)/g, (match, name?: string) =>
    name === undefined ? "$" : (env[name] ?? match),
  );
}

export function environmentOf(
  cache: Cache,
  pod: Pod,
  container: ContainerSpec,
  podIp: string,
): Record<string, string> {
  const env: Record<string, string> = {};
  for (const { secretRef, configMapRef } of container.envFrom ?? [])
    Object.assign(
      env,
      dataOf(cache, secretRef ? "secrets" : "configMaps", pod, (secretRef ?? configMapRef)!),
    );
  const fields: Record<string, string> = {
    "metadata.name": pod.metadata.name,
    "metadata.namespace": pod.metadata.namespace,
    "status.podIP": podIp,
  };
  for (const {
    name,
    value = "",
    valueFrom: { fieldRef, secretKeyRef, configMapKeyRef } = {},
  } of container.env ?? []) {
    const reference = secretKeyRef ?? configMapKeyRef;
    if (reference !== undefined) {
      const items = [{ key: reference.key, path: name }];
      Object.assign(
        env,
        dataOf(cache, secretKeyRef ? "secrets" : "configMaps", pod, { ...reference, items }),
      );
    } else if (fieldRef === undefined) env[name] = expand(value, env);
    else if (fieldRef.fieldPath in fields) env[name] = fields[fieldRef.fieldPath]!;
    else throw new Error(`unsupported field in ${pod.metadata.name}: ${fieldRef.fieldPath}`);
  }
  return env;
}
