// Where the map draws each shard, and in which colour.
import { most } from "./format";
import { isAway } from "./status";
import type { Shard, State, Store } from "./types";

export const measures = ["health", "load", "size"] as const;
export type Measure = (typeof measures)[number];

export interface Tile {
  shard: Shard;
  x: number;
  y: number;
  width: number;
  height: number;
  /** Classes of map.css: the replica's role, and its colour. */
  look: string;
  splitting: boolean;
}

export interface Field {
  tiles: Tile[];
  width: number;
  height: number;
  perRow: number;
}

export interface Layout {
  keyspace: Field;
  columns: number;
  stores: { store: Store; field: Field }[];
}

// In pixels, as in map.css. A card's inset is its padding and border on both sides.
const cardGap = 16;
const cardInset = 34;
const keyspaceHeight = 36;
const hashes = 2 ** 32;

export function amountOf(shard: Shard, measure: Measure): number {
  return measure === "size" ? shard.bytes : shard.work;
}

export function layOut(state: State, measure: Measure, width: number): Layout {
  const highest = most(state.shards, (shard) => amountOf(shard, measure)) || 1;
  const colorOf = (shard: Shard) =>
    measure === "health" ? shard.condition : `heat${Math.round((4 * amountOf(shard, measure)) / highest)}`;
  const splitting = new Set(state.running.filter((op) => op.change.kind === "split").map((op) => op.shard));

  const hosted = new Map<number, Shard[]>(state.stores.map((store) => [store.id, []]));
  for (const shard of state.shards) {
    for (const store of shard.stores) hosted.get(store)?.push(shard);
  }
  // A move's target gets its tile at once, so that the arrow has an end.
  for (const { shard: id, change } of state.running) {
    const shard = state.shards.find((s) => s.id === id);
    if (shard && !shard.stores.includes(change.to)) hosted.get(change.to)?.push(shard);
  }

  const columns = columnsFor(state.stores.length, width);
  const inner = Math.max(1, (width + cardGap) / columns - cardGap - cardInset);
  const fullest = most([...hosted.values()], (shards) => shards.length);
  const wanted = fullest <= 32 ? 42 : fullest <= 64 ? 30 : fullest <= 400 && state.stores.length <= 12 ? 13 : 9;
  const gap = wanted > 20 ? 5 : 2;
  const perRow = tilesPerRow(fullest, inner + gap, wanted);
  const pitch = Math.floor((inner + gap) / perRow); // whole pixels are sharp, and quick to write and parse
  const height = Math.max(1, Math.ceil(fullest / perRow)) * pitch - gap;

  const stores = state.stores.map((store) => {
    const tiles = (hosted.get(store.id) ?? []).map((shard, i) => ({
      shard,
      x: (i % perRow) * pitch,
      y: Math.floor(i / perRow) * pitch,
      width: pitch - gap,
      height: pitch - gap,
      look: isAway(store) ? "away" : `${roleOf(shard, store.id)} ${colorOf(shard)}`,
      splitting: splitting.has(shard.id),
    }));
    return { store, field: { tiles, width: inner, height, perRow } };
  });

  const span = Math.max(1, width - cardInset);
  const spacing = span / state.shards.length > 24 ? 5 : span / state.shards.length > 6 ? 1 : 0;
  const pixelOf = (hash: number) => Math.round((hash / hashes) * (span + spacing));
  const ranges = state.shards
    .toSorted((a, b) => a.first - b.first)
    .map((shard) => {
      return {
        shard,
        x: pixelOf(shard.first),
        y: 0,
        width: Math.max(1, pixelOf(shard.last + 1) - pixelOf(shard.first) - spacing),
        height: keyspaceHeight,
        look: `${measure === "health" && shard.condition === "ok" ? "follower" : "leader"} ${colorOf(shard)}`,
        splitting: splitting.has(shard.id),
      };
    });
  return { keyspace: { tiles: ranges, width: span, height: keyspaceHeight, perRow: 1 }, columns, stores };
}

/** Large tiles grow a little if that fills the last row. */
function tilesPerRow(tiles: number, width: number, pitch: number): number {
  const fit = Math.max(1, Math.floor(width / pitch));
  const even = Math.ceil(tiles / Math.ceil(tiles / fit));
  return pitch > 20 && even >= 0.8 * fit ? even : fit;
}

/** As many columns as fit, less those that would only leave the last row emptier. */
function columnsFor(stores: number, width: number): number {
  const narrowest = stores > 12 ? 165 : 230;
  const fit = Math.max(1, Math.floor((width + cardGap) / (narrowest + cardGap)));
  return Math.max(1, Math.ceil(stores / Math.max(1, Math.ceil(stores / fit))));
}

function roleOf(shard: Shard, store: number): string {
  if (shard.learners?.includes(store) || !shard.stores.includes(store)) return "learner";
  return shard.leader === store ? "leader" : "follower";
}
