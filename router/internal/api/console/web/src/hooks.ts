import type { RefObject } from "preact";
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { errorOf } from "./api";

/** The parts of the address after "#/", such as ["map", "shard", "3"]. */
export function useRoute(): string[] {
  const [hash, setHash] = useState(location.hash);
  useEffect(() => {
    const update = () => setHash(location.hash);
    update();
    addEventListener("hashchange", update);
    return () => removeEventListener("hashchange", update);
  }, []);
  return hash.slice(2).split("/");
}

/** The width of the element that gets the ref, in pixels. */
export function useWidth(): [RefObject<HTMLDivElement | null>, number] {
  const ref = useRef<HTMLDivElement>(null);
  const [width, setWidth] = useState(0);
  useLayoutEffect(() => {
    const element = ref.current;
    if (!element) return;
    const observer = new ResizeObserver(() => setWidth(element.clientWidth));
    observer.observe(element);
    setWidth(element.clientWidth);
    return () => observer.disconnect();
  }, []);
  return [ref, width];
}

export interface Task {
  busy: boolean;
  error: string;
  run(work: () => Promise<void>): Promise<void>;
}

/** Tracks work that the user starts, such as a login. */
export function useTask(): Task {
  const [state, setState] = useState({ busy: false, error: "" });
  const run = async (work: () => Promise<void>) => {
    setState({ busy: true, error: "" });
    try {
      await work();
      setState({ busy: false, error: "" });
    } catch (thrown) {
      setState({ busy: false, error: errorOf(thrown).message });
    }
  };
  return { ...state, run };
}
