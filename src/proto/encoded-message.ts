/** A protobuf message that is already encoded, built from stored bytes. Its encoding is all chunks concatenated. */
export class EncodedMessage {
  constructor(readonly chunks: readonly Uint8Array[]) {}
}
