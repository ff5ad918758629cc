// Follows a prefix. EventSource cannot send the session's header, so this reads the server-sent events itself.
import { errorOf, send } from "./api";
import { type Bytes, bytesOfField, toUrl } from "./bytes";
import { type Entry, selection } from "./keys_api";
import type { Place } from "./keys_place";

export interface Change extends Entry {
  kind: "put" | "delete" | "expire";
  /** The start of the value; null if the key changed again before the router read it. */
  preview: Bytes | null;
  /** The command that changed a collection, such as "hset". */
  command?: string;
}

export interface Watcher {
  /** All later changes will arrive. None does until the promise settles. */
  ready(): Promise<void>;
  changed(change: Change): void;
  /** Why changes do not arrive, or were missed; "" once they do again. */
  trouble(message: string): void;
}

interface Data {
  key?: string;
  key_base64?: string;
  value?: string;
  value_base64?: string;
  value_omitted?: boolean;
  version: string;
  expires?: string;
  type?: string;
  event?: string;
  catching_up?: boolean;
  error?: { reason: string; message: string };
}

const retryMs = 1000;
/** A multiple of 4, so that it cuts base64 between groups. */
const previewLength = 120;

/** Runs until the signal or a refusal. After any other failure, and after a hidden tab, it resumes where it was. */
export async function watch(place: Place, prefix: Bytes, watcher: Watcher, signal: AbortSignal) {
  let token = "";
  let begun = false;
  while (!signal.aborted) {
    const hidden = new AbortController(); // a browser has only six connections to a host
    const hide = () => hidden.abort();
    document.addEventListener("visibilitychange", hide);
    try {
      if (!document.hidden) {
        const path = `v1/watch?${selection(place)}&prefix=${toUrl(prefix)}`;
        const headers = { Accept: "text/event-stream", "Last-Event-ID": token };
        const response = await send(path, { signal: AbortSignal.any([signal, hidden.signal]) }, headers);
        const gap = begun && token === "" ? "the watch has started over, so some changes are not listed" : "";
        for await (const { id, event, data } of eventsOf(response)) {
          token = id ?? token;
          const fields: Data = JSON.parse(data ?? "{}");
          if (id && !fields.catching_up) watcher.trouble(gap);
          if (event === "ready") {
            begun = true;
            await watcher.ready();
          } else if (event === "put" || event === "delete" || event === "expire") {
            watcher.changed(changeOf(event, fields));
          } else if (fields.error) {
            watcher.trouble(fields.error.message);
            if (fields.error.reason === "HISTORY_GONE") token = "";
          }
        }
      }
    } catch (thrown) {
      if (signal.aborted) return;
      const error = errorOf(thrown);
      if (!hidden.signal.aborted) watcher.trouble(error.message);
      if (!error.transient && token === "") return;
      if (!error.transient) token = "";
    } finally {
      document.removeEventListener("visibilitychange", hide);
    }
    await new Promise((resolve) => setTimeout(resolve, retryMs));
  }
}

function changeOf(kind: Change["kind"], data: Data): Change {
  return {
    kind,
    key: bytesOfField(data.key, data.key_base64),
    version: data.version,
    expires: data.expires,
    type: data.type,
    command: data.event,
    preview: data.value_omitted
      ? null
      : bytesOfField(data.value?.slice(0, previewLength), data.value_base64?.slice(0, previewLength)),
  };
}

/** Yields the fields of each event. The router writes each field on one line. */
async function* eventsOf(response: Response): AsyncGenerator<Partial<Record<string, string>>> {
  const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  while (reader) {
    const { done, value } = await reader.read();
    if (done) return;
    const events = (rest + value).split("\n\n");
    rest = events.pop() ?? "";
    for (const event of events) {
      yield Object.fromEntries(event.split("\n").map((line) => /^(\w*):? ?(.*)$/s.exec(line)?.slice(1) ?? []));
    }
  }
}
