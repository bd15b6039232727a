/** Names a user, and who acted as that user if an identity provider authenticated the client. */
export function withSubject(user: string, subject: string | undefined): string {
  return subject === undefined ? user : `${user} (${subject})`.trimStart();
}
