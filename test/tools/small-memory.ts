/** Preloaded into a member, which then takes TEST_MEMORY_BYTES for the memory limit of its container. */
const limitBytes = Number(process.env["TEST_MEMORY_BYTES"]);
process.constrainedMemory = () => limitBytes;
