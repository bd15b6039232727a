/** Takes a member out of service whose data differs from that of a majority of the voters. */
export class Fence {
  /** How the data differs. Undefined unless the member is fenced. */
  reason: string | undefined;

  raise(reason: string): void {
    this.reason ??= reason;
  }
}
