/** The layout of a bbolt file, the database of etcd. It is an array of pages. Numbers are little-endian. */

/** A page begins with its own number (u64), kind (u16), number of elements (u16) and of overflow pages (u32). */
export const pageHeaderBytes = 16;
export const pageOffsets = { number: 0, kind: 8, count: 10, overflow: 12 } as const;
export const pageKinds = { branch: 1, leaf: 2, meta: 4, freelist: 16 } as const;

/** Elements follow the header. `position` is the distance from an element to its key; a value follows its key. */
export const elementBytes = 16;
export const leafOffsets = { flags: 0, position: 4, keyBytes: 8, valueBytes: 12 } as const;
export const branchOffsets = { position: 0, keyBytes: 4, child: 8 } as const;

/** Flag of a leaf element whose value is a bucket. */
export const bucketFlag = 1;
/** A bucket's value begins with its root page (u64) and a sequence (u64). With page 0, a leaf follows inline. */
export const bucketHeaderBytes = 16;

export const boltMagic = 0xed0cdaed;
export const boltVersion = 2;

/** Offsets within pages 0 and 1. Fields are u32 before `root`, and u64 from there on. */
export const metaOffsets = {
  magic: 16,
  version: 20,
  pageBytes: 24,
  root: 32,
  freelist: 48,
  /** Number of pages in use. */
  pages: 56,
  transaction: 64,
  checksum: 72,
} as const;
/** Bytes of a meta page that are used, with its header. */
export const metaBytes = 80;

/** The checksum of a meta page: 64-bit FNV-1a over the fields before it. */
export function metaChecksum(page: Uint8Array): bigint {
  let hash = 0xcbf29ce484222325n;
  for (const byte of page.subarray(metaOffsets.magic, metaOffsets.checksum)) {
    hash = BigInt.asUintN(64, (hash ^ BigInt(byte)) * 0x100000001b3n);
  }
  return hash;
}
