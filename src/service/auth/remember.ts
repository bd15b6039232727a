/** Sets an entry of an LRU map. Evicts the oldest entry if the map is full. */
export function remember<Name, Value>(
  known: Map<Name, Value>,
  sizeMax: number,
  name: Name,
  value: Value,
): void {
  known.delete(name);
  if (known.size >= sizeMax) known.delete(known.keys().next().value!);
  known.set(name, value);
}
