// Keys and values are bytes, which need not be text.

/** One character per byte, as atob returns it. Such strings compare like keys. */
export type Bytes = string;

const encoder = new TextEncoder();
const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

export function bytesOf(text: string): Bytes {
  return Array.from(encoder.encode(text), (byte) => String.fromCharCode(byte)).join("");
}

/** Returns null unless the bytes are UTF-8. */
export function textOf(bytes: Bytes): string | null {
  try {
    return decoder.decode(Uint8Array.from(bytes, (c) => c.charCodeAt(0)));
  } catch {
    return null;
  }
}

/** Reads a field of the HTTP API, which comes either as text or in base64. */
export function bytesOfField(text: string | undefined, base64: string | undefined): Bytes {
  return base64 === undefined ? bytesOf(text ?? "") : atob(base64);
}

export function hex(bytes: Bytes, prefix: string): string {
  return Array.from(bytes, (c) => prefix + c.charCodeAt(0).toString(16).padStart(2, "0")).join("");
}

/** Writes \xNN for what is not text, is invisible, or would reorder the text around it. parse reverses it. */
export function show(bytes: Bytes): string {
  const doubled = bytes.replaceAll("\\", "\\\\");
  const text = textOf(doubled);
  if (text === null) return doubled.replace(/[^ -~]/g, (c) => hex(c, "\\x"));
  return text.replace(/[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu, (c) => hex(bytesOf(c), "\\x"));
}

export function parse(shown: string): Bytes {
  return bytesOf(shown).replace(/\\(\\|x[0-9a-fA-F]{2})/g, (_, code: string) =>
    code === "\\" ? code : String.fromCharCode(Number.parseInt(code.slice(1), 16)),
  );
}

/** Returns at most so many of the first bytes, without cutting a character of UTF-8. */
export function clip(bytes: Bytes, length: number): Bytes {
  let end = length;
  while (end > length - 3 && (bytes.charCodeAt(end) & 0xc0) === 0x80) end--;
  return bytes.slice(0, end);
}

/** Returns the first key after all that have the prefix, or "" if there is none. */
export function prefixEnd(prefix: Bytes): Bytes {
  const kept = prefix.replace(/\xff+$/, "");
  return kept && kept.slice(0, -1) + String.fromCharCode(kept.charCodeAt(kept.length - 1) + 1);
}

export function toUrl(bytes: Bytes): string {
  return bytes.replace(/[^\w.~-]/g, (c) => hex(c, "%"));
}

export function fromUrl(encoded: string): Bytes {
  return encoded.replace(/%([0-9a-fA-F]{2})/g, (_, code: string) => String.fromCharCode(Number.parseInt(code, 16)));
}
