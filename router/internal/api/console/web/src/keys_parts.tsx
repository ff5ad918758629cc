// Parts that the list, the editor and the elements share.
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { type Bytes, clip, show, textOf } from "./bytes";
import { duration, size } from "./format";

/** Browsers get slow with more in one field. */
export const maxShownBytes = 256 << 10;
const previewBytes = 400;
const previewLines = 8;

export function expiryText(expires?: string): string {
  if (!expires) return "never";
  const left = Date.parse(expires) - Date.now();
  return left > 0 ? `in ${duration(Math.ceil(left / 1000) * 1000)}` : "expired";
}

/** Gives an expiry where no label says what the time means. */
export function expiryNote(expires: string): string {
  return expiryText(expires).replace(/^in/, "expires in");
}

/** On a phone, the list of keys is below the open key and all its elements. */
export function BackToList({ onClick }: { onClick(): void }) {
  return (
    <button type="button" class="small back-to-list" onClick={onClick}>
      Back to the list
    </button>
  );
}

/** Plain text appears as it is, so that JSON keeps its backslashes. Anything else is escaped like a key, and says so. */
export function Value({ bytes, whole = false }: { bytes: Bytes; whole?: boolean }) {
  const [expanded, setExpanded] = useState(whole);
  if (bytes === "") return <small class="muted">empty</small>;
  const part = expanded ? clip(bytes, maxShownBytes) : clip(bytes, previewBytes).split("\n", previewLines).join("\n");
  const text = textOf(part);
  const plain = text !== null && !/[^\P{Cc}\t\n]|[\p{Cf}\p{Zl}\p{Zp}]/u.test(text);
  return (
    <>
      <span class="bytes value">{plain ? text : show(part)}</span>
      {!plain && <small class="muted"> escaped</small>}
      {part.length < bytes.length && expanded && <small class="muted"> … the start of {size(bytes.length)}</small>}
      {part.length < bytes.length && !expanded && (
        <button type="button" class="small" onClick={() => setExpanded(true)}>
          Show more of {size(bytes.length)}
        </button>
      )}
    </>
  );
}

interface PagerProps {
  /** Each is absent at that end. */
  onPrevious?(): void;
  onNext?(): void;
  children?: ComponentChildren;
}

/** Shows nothing if there is only one page. */
export function Pager({ onPrevious, onNext, children }: PagerProps) {
  if (!onPrevious && !onNext) return null;
  return (
    <div class="toolbar pager">
      <button type="button" disabled={!onPrevious} onClick={onPrevious}>
        Previous
      </button>
      <button type="button" disabled={!onNext} onClick={onNext}>
        Next
      </button>
      {children}
    </div>
  );
}
