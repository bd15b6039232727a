/** The HTTP probes of one run of a container. */
import type { Container } from "../containers/container";
import type { ContainerSpec, Probe } from "./objects";

export interface ProbeEvents {
  onReady(isReady: boolean): void;
  /** The startup or liveness probe has failed too often. */
  onDead(): void;
}

/** Resolves after the container has exited. */
export async function runProbes(
  container: Container,
  spec: ContainerSpec,
  address: string,
  events: ProbeEvents,
): Promise<void> {
  const passes = ({ httpGet: { path, port }, timeoutSeconds }: Probe): Promise<boolean> => {
    const number = spec.ports?.find(({ name }) => name === port)?.containerPort ?? port;
    const options = { signal: AbortSignal.timeout(timeoutSeconds * 1000), keepalive: false };
    return fetch(`http://${address}:${number}${path}`, options).then(
      ({ status }) => status < 400,
      () => false,
    );
  };
  /** Yields true for each success, and false for each failure from the threshold on. */
  async function* verdicts(probe: Probe): AsyncGenerator<boolean> {
    await Bun.sleep((probe.initialDelaySeconds ?? 0) * 1000);
    for (let failures = 0; container.isRunning; await Bun.sleep(probe.periodSeconds * 1000)) {
      failures = (await passes(probe)) ? 0 : failures + 1;
      if (container.isRunning && (failures === 0 || failures >= probe.failureThreshold)) yield failures === 0;
    }
  }
  const { startupProbe, livenessProbe, readinessProbe } = spec;
  if (startupProbe !== undefined) {
    const { done, value: hasStarted } = await verdicts(startupProbe).next();
    if (done) return;
    if (!hasStarted) return events.onDead();
  }
  const liveness = async (probe: Probe) => {
    for await (const isAlive of verdicts(probe)) if (!isAlive) return events.onDead();
  };
  const readiness = async (probe: Probe) => {
    for await (const isReady of verdicts(probe)) events.onReady(isReady);
  };
  if (readinessProbe === undefined) events.onReady(true);
  await Promise.all([livenessProbe && liveness(livenessProbe), readinessProbe && readiness(readinessProbe)]);
}
