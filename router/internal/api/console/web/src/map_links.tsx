import { useLayoutEffect, useRef, useState } from "preact/hooks";
import type { Layout } from "./map_layout";
import type { State } from "./types";

interface Point {
  x: number;
  y: number;
}

interface Arrow {
  key: string;
  /** A class of map.css. */
  kind: "move" | "transfer" | "broken";
  path: string;
}

/** Draws moves, leader transfers and broken links over the cards of the stores, which precede it in its parent. */
export function Links({ state, layout }: { state: State; layout: Layout }) {
  const ref = useRef<SVGSVGElement>(null);
  const [arrows, setArrows] = useState<Arrow[]>([]);
  useLayoutEffect(() => {
    if (ref.current) setArrows(arrowsOf(ref.current, state, layout));
  }, [state, layout]);
  return (
    <svg ref={ref} class="links" aria-hidden="true">
      {["move", "transfer", "broken"].map((kind) => (
        <marker
          key={kind}
          id={`head-${kind}`}
          viewBox="0 0 8 8"
          refX="6"
          refY="4"
          markerWidth="5"
          markerHeight="5"
          orient="auto"
        >
          <path class={kind} d="M0 0 8 4 0 8z" />
        </marker>
      ))}
      {arrows.map(({ key, kind, path }) => (
        <path key={key} class={`arrow ${kind}`} d={path} marker-end={`url(#head-${kind})`} />
      ))}
    </svg>
  );
}

function arrowsOf(canvas: SVGSVGElement, state: State, layout: Layout): Arrow[] {
  const find = (store: number | undefined, part: string) => {
    const box = canvas.parentElement?.querySelector(`[data-store="${store}"] ${part}`)?.getBoundingClientRect();
    const origin = canvas.getBoundingClientRect();
    return box && { x: box.left - origin.left, y: box.top - origin.top, width: box.width };
  };
  const topOfTile = (store: number, shard: number): Point | undefined => {
    const tile = layout.stores.find((s) => s.store.id === store)?.field.tiles.find((t) => t.shard.id === shard);
    const field = find(store, ".tiles");
    return tile && field && { x: field.x + tile.x + tile.width / 2, y: field.y + tile.y + 2 };
  };
  const topOfCard = (store?: number): Point | undefined => {
    const header = find(store, "header");
    return header && { x: header.x + header.width / 2, y: header.y };
  };

  const arrows: Arrow[] = [];
  const add = (key: string, kind: Arrow["kind"], from?: Point, to?: Point) => {
    if (from && to) arrows.push({ key, kind, path: curve(from, to) });
  };
  for (const { number, shard, change } of state.running) {
    if (change.kind === "move" || change.kind === "transfer") {
      add(`operation ${number}`, change.kind, topOfTile(change.from, shard), topOfTile(change.to, shard));
    }
  }
  for (const { kind, from_store, store } of state.issues) {
    if (kind === "store_link") add(`link ${from_store} ${store}`, "broken", topOfCard(from_store), topOfCard(store));
  }
  return arrows;
}

/** Bends upwards, and more so leftwards, so that the two directions between two points do not cover each other. */
function curve(from: Point, to: Point): string {
  const lift = from.x > to.x ? 84 : 60;
  const aside = Math.abs(from.x - to.x) < 40 ? Math.sign(to.y - from.y) * 70 : 0;
  return `M${from.x} ${from.y}Q${(from.x + to.x) / 2 + aside} ${Math.min(from.y, to.y) - lift} ${to.x} ${to.y}`;
}
