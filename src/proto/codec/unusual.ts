/** Generated codecs throw this to fall back to the protobuf library. It is created once, so a throw costs little. */
export const unusual = new Error("left to the protobuf library");
