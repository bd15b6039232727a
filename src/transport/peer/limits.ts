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
 * Limit for one message: the largest request that `--max-request-bytes` can allow, and a little more for the
 * fields around it. It does not depend on the actual value of that flag. Members may have different values,
 * and a request that one of them has accepted must reach the others.
 */
export const messageBytesMax = 1024 ** 3 + 16 * 1024 ** 2;
/** The HTTP/2 flow-control window for receiving on each stream from another member. */
export const streamWindowBytes = 8 * 1024 ** 2;
/** Peer connections share a budget of this many unsent bytes. While it is used up, each one buffers much less. */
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
/** A connection is closed if no member has introduced itself on it within this time. */
export const helloTimeoutMs = 5_000;
/** How many requests one connection may have open at the same time. */
export const streamsPerConnectionMax = 16;
/** How many refused or non-peer requests, such as GET /members, one connection may make before it is closed. */
export const foreignRequestsMax = 100;
/** Limits for a request over HTTP/1.1: the size of its head, and the time until the head has arrived. */
export const pageHeadBytesMax = 16 * 1024;
export const pageTimeoutMs = 5_000;
/**
 * After an HTTP/1.1 response, further input is read and discarded, up to these limits. Closing a socket with unread
 * input would cause a TCP reset, which can lose the response.
 */
export const pageLingerBytesMax = 1024 ** 2;
export const pageLingerMs = 1_000;
/** How many idle reverse connections (see `offers.ts`) this member keeps per peer. */
export const sparesMax = 3;
/** How many reverse connections (see `offers.ts`) from this member to one other member may be in use. */
export const offersUsedMax = 4;
/** How many pings a connection may send in 10 s. */
export const pingsMax = 2_000;

/** A connection counts as broken after being silent for the election timeout or this time, whichever is longer. */
export const deadMsMin = 500;
/** A connection counts as broken after `deadMs` of silence. It is checked this many times in that period. */
export const checksPerDeadTime = 2;
/** The shortest timeout for connecting, and for the handshake. */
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
