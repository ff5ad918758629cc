// Warns of calls that are valid, but probably mistakes.

import * as limits from "./limits.js";

const warned = new Set<string>();

/** Emits each message once in a process. */
export function warnOnce(code: string, message: string): void {
  if (warned.has(message) || warned.size >= limits.maxWarnings) return;
  warned.add(message);
  process.emitWarning(`miruvor: ${message}`, { code });
}
