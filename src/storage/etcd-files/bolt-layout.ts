/** The layout of a bbolt file, the database of etcd. It is an array of pages. Numbers are little-endian. */

/** The page header: page number (u64), kind (u16), element count (u16), overflow page count (u32). */
export const pageHeaderBytes = 16;
export const pageOffsets = { number: 0, kind: 8, count: 10, overflow: 12 } as const;
export const pageKinds = { branch: 1, leaf: 2, meta: 4, freelist: 16 } as const;

/**
 * Fixed-size element headers follow the page header. `position` is the offset from an element header to the element's
 * key. The value comes directly after the key.
 */
export const elementBytes = 16;
export const leafOffsets = { flags: 0, position: 4, keyBytes: 8, valueBytes: 12 } as const;
export const branchOffsets = { position: 0, keyBytes: 4, child: 8 } as const;

/** Flag of a leaf element whose value is a bucket. */
export const bucketFlag = 1;
/**
 * A bucket's value begins with its root page number (u64) and a sequence (u64). Root page 0 marks an inline bucket,
 * whose leaf page directly follows this header.
 */
export const bucketHeaderBytes = 16;

export const boltMagic = 0xed0cdaed;
export const boltVersion = 2;

/** Field offsets in a meta page (pages 0 and 1). The first three fields are u32, the others u64. */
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
/** How many bytes of a meta page are used, including the page header. */
export const metaBytes = 80;

/** The checksum of a meta page: 64-bit FNV-1a over the fields before it. */
export function metaChecksum(page: Uint8Array): bigint {
  let hash = 0xcbf29ce484222325n;
  for (const byte of page.subarray(metaOffsets.magic, metaOffsets.checksum)) {
    hash = BigInt.asUintN(64, (hash ^ BigInt(byte)) * 0x100000001b3n);
  }
  return hash;
}
