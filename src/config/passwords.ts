/** Removes passwords from URLs in a message, because messages end up in logs and mails. */
export function withoutPasswords(text: string): string {
  return text.replaceAll(/:\/\/[^/?#\s]*@/g, "://***@");
}
