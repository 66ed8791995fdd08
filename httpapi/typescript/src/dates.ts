/** @internal Converts the times that a response has for each meter. */
export function dates(texts: Record<string, string> = {}): Record<string, Date> {
  return Object.fromEntries(Object.entries(texts).map(([meter, text]) => [meter, new Date(text)]));
}
