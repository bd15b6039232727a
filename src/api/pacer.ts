/** A request that arrives during a slice may also wait for the next one. */
const sliceMs = 2;

/** Returns a function to await in a long loop. Every few milliseconds it gives other work a turn. */
export function pacer(): () => Promise<void> {
  let sinceMs = performance.now();
  return async () => {
    if (performance.now() - sinceMs < sliceMs) return;
    await new Promise((resolve) => setImmediate(resolve));
    sinceMs = performance.now();
  };
}
