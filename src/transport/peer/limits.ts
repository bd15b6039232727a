/** The limits of the peer transport. */

/** Limits for the send queues to one peer. If the peer reads too slowly and a queue fills up, messages are dropped. */
export const queueBytesMax = { urgent: 4 * 1024 ** 2, bulk: 64 * 1024 ** 2 } as const;
export const queueMessagesMax = { urgent: 16_384, bulk: 65_536 } as const;
/** The limit for the bytes in a queue while there is no connection yet. */
export const dialingQueueBytesMax = 4 * 1024 ** 2;
/** When a queue is empty and its buffer is larger than this, the buffer is released. */
export const queueBytesKept = 4 * 1024 ** 2;
/** `call` and `call-answer` messages above this size use the bulk connection, so that they cannot delay heartbeats. */
export const urgentMessageBytesMax = 16 * 1024;
/**
 * The size limit for one peer message: the highest possible `--max-request-bytes`, plus space for the message's other
 * fields. The configured value of that flag is not used, because it may differ between members. A request that one
 * member has accepted must still reach the others.
 */
export const messageBytesMax = 1024 ** 3 + 16 * 1024 ** 2;
/** Larger appends are not compressed, because the receiver decompresses on its event loop, at about 1 MiB per ms. */
export const compressedAppendBytesMax = 4 * 1024 ** 2;
/** If more appends to one member wait for compression, the oldest is sent uncompressed. */
export const compressingAppendsMax = 256;
/** The HTTP/2 flow-control window for receiving on each stream from another member. */
export const streamWindowBytes = 8 * 1024 ** 2;
/** A shared limit for the unsent bytes of peer connections. Above it, each connection gets a much smaller buffer. */
export const answerBytesInFlightMax = 64 * 1024 ** 2;

/** Limits for file downloads between members: the size of one piece, and the length of a file name. */
export const pieceBytesMax = 4 * 1024 ** 2;
export const fileNameBytesMax = 512;
/** The download of a piece of a file is cancelled after this time without progress. */
export const pieceIdleMs = 30_000;
/** How many pieces of files may be requested at the same time on one connection. */
export const piecesAtOnceMax = 4;
/** A connection for file downloads is closed after being idle this long. */
export const fileConnectionIdleMs = 30_000;

/** Limit for the connections at the peer port. Further ones are closed at once. */
export const connectionsMax = 512;
/** A connection is closed if it has not completed the peer handshake within this time. */
export const helloTimeoutMs = 5_000;
/** How many requests one connection may have open at the same time. */
export const streamsPerConnectionMax = 16;
/** A connection is closed after this many requests that were refused or are not peer traffic (such as GET /members). */
export const foreignRequestsMax = 100;
/** Limits for the headers of an HTTP/1.1 request: their size, and how long they may take to arrive. */
export const pageHeadBytesMax = 16 * 1024;
export const pageTimeoutMs = 5_000;
/**
 * After an HTTP/1.1 response, further input is read and discarded, up to these limits. Closing a socket with unread
 * input would cause a TCP reset, which can lose the response.
 */
export const pageLingerBytesMax = 1024 ** 2;
export const pageLingerMs = 1_000;
/** Limits for the requests of managed mode. A waiting member sends about two per second. */
export const managedRequestBytesMax = 16 * 1024;
export const managedAnswerBytesMax = 256 * 1024;
export const managedRequestsAtOnceMax = 64;
export const managedRequestsPerSecondMax = 200;
/**
 * How many idle reverse connections this member keeps per peer. On a reverse connection, one member dials and the other
 * sends (see `transport/peer/offers.ts`).
 */
export const sparesMax = 3;
/** This member opens no further reverse connection to a peer that is already using this many. */
export const offersUsedMax = 4;
/** How many pings a connection may send in 10 s. */
export const pingsMax = 2_000;

/** A connection counts as broken after being silent for the election timeout or this time, whichever is longer. */
export const deadMsMin = 500;
/** How many liveness checks run per `deadMs`. A connection counts as broken after `deadMs` of silence. */
export const checksPerDeadTime = 2;
/** Connecting and the handshake time out after the election timeout or this time, whichever is longer. */
export const dialTimeoutMsMin = 1_000;
/** Bounds of the exponential reconnect backoff. Jitter shortens each delay by up to half. */
export const retryFirstMs = 20;
export const retryLastMs = 1_000;
/** The reconnect delay after a permanent error, such as a cluster id mismatch. */
export const retryRefusedMs = 5_000;
/** A connection that stays open this long resets the reconnect backoff. */
export const settledMs = 1_000;
/** How long sending the last messages may take when the transport closes. */
export const lingerMs = 200;
