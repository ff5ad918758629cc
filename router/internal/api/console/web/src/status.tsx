// The words and colours for the states of cluster, stores and shards.
import { capital } from "./format";
import { Badge, type Tone } from "./parts";
import type { Condition, Snapshot, Store } from "./types";

const healthTones: Record<string, Tone> = {
  healthy: "good",
  "not settled yet": "info",
  "some keys are unavailable": "bad",
};

export function headline({ no_driver, state }: Snapshot): { tone: Tone; title: string; clients: string } {
  if (no_driver || !state) return { tone: "warn", title: "No placement driver", clients: no_driver?.clients ?? "" };
  const { health, title, clients } = state.verdict;
  return { tone: healthTones[health] ?? "warn", title: capital(title), clients };
}

export const conditionTones: Record<Condition, Tone> = { ok: "good", degraded: "warn", electing: "bad", down: "bad" };

export function ShardBadge({ condition }: { condition: Condition }) {
  return <Badge tone={conditionTones[condition]}>{condition}</Badge>;
}

export function isAway(store: Store): boolean {
  return store.missing || store.state === "disconnected" || store.state === "down";
}

export function StoreBadge({ store }: { store: Store }) {
  if (isAway(store)) return <Badge tone="bad">{store.state === "down" ? "down" : "disconnected"}</Badge>;
  return <Badge tone={store.state === "up" ? "good" : "info"}>{store.state}</Badge>;
}

export function diskUsed(store: Store): number {
  return store.capacity_bytes > 0 ? 1 - store.available_bytes / store.capacity_bytes : 0;
}
