import { useEffect, useState } from "preact/hooks";
import { type ApiError, errorOf, get, sessionEvents } from "./api";

export interface Polled<T> {
  /** The last response. It stays while later calls fail. */
  data?: T;
  error?: ApiError;
}

const retryMs = 1000;
const waitMs = 5000;

/**
 * Gets a path again and again, with a pause after each response. A hidden tab makes no calls. A refusal ends the
 * polling until the session changes, because each one leaves a line in the audit log.
 */
export function usePoll<T>(path: string | null, pauseMs: number): Polled<T> {
  const [polled, setPolled] = useState<Polled<T> & { path?: string }>({});

  useEffect(() => {
    if (path === null) return;
    let timer: ReturnType<typeof setTimeout> | undefined;
    let latest = 0; // numbers the calls; only the latest counts

    const poll = async () => {
      clearTimeout(timer);
      const call = ++latest;
      if (document.hidden) return;
      try {
        const data = await get<T>(path, waitMs);
        if (call !== latest) return;
        setPolled({ path, data });
        timer = setTimeout(poll, pauseMs);
      } catch (thrown) {
        if (call !== latest) return;
        const error = errorOf(thrown);
        setPolled((before) => ({
          path,
          error,
          data: error.transient && before.path === path ? before.data : undefined,
        }));
        if (error.transient) timer = setTimeout(poll, retryMs);
      }
    };

    poll();
    document.addEventListener("visibilitychange", poll);
    sessionEvents.addEventListener("change", poll);
    return () => {
      latest++;
      clearTimeout(timer);
      document.removeEventListener("visibilitychange", poll);
      sessionEvents.removeEventListener("change", poll);
    };
  }, [path, pauseMs]);

  return polled.path === path ? polled : {};
}
