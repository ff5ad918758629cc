import { useId, useMemo, useState } from "preact/hooks";
import { count, rate, size } from "./format";
import type { Field, Tile } from "./map_layout";
import type { Shard } from "./types";

interface Props {
  label: string;
  field: Field;
  /** The shard whose replicas are outlined, or 0. */
  marked: number;
  onPoint(shard: number): void;
}

/**
 * Draws the shards of a store or of the key space. A cluster has thousands of replicas, so all tiles of one look are one
 * path. To the keyboard and to screen readers it is a list, of which only the current option exists.
 */
export function Tiles({ label, field, marked, onPoint }: Props) {
  const { tiles, width, height, perRow } = field;
  const [position, setPosition] = useState(0);
  const optionId = useId();
  const drawing = useMemo(() => draw(tiles), [tiles]);
  const at = Math.min(position, tiles.length - 1);
  const current = tiles[at];
  const outlined = marked === 0 ? undefined : tiles.find((tile) => tile.shard.id === marked);

  const moveTo = (index: number) => {
    if (index >= 0) setPosition(index);
    onPoint(tiles[index]?.shard.id ?? 0);
  };
  const open = (tile?: Tile) => {
    if (tile) location.hash = `#/map/shard/${tile.shard.id}`;
  };
  const under = (event: MouseEvent & { currentTarget: HTMLElement }) => {
    const frame = event.currentTarget.getBoundingClientRect();
    const x = event.clientX - frame.left;
    const y = event.clientY - frame.top;
    return tiles.findLastIndex((t) => x >= t.x && x <= t.x + t.width + 5 && y >= t.y && y <= t.y + t.height + 5);
  };
  const onKeyDown = (event: KeyboardEvent) => {
    const steps: Record<string, number> = { ArrowRight: 1, ArrowLeft: -1, ArrowDown: perRow, ArrowUp: -perRow };
    const step = steps[event.key];
    if (step !== undefined) moveTo(Math.max(0, Math.min(tiles.length - 1, at + step)));
    else if (event.key === "Enter" || event.key === " ") open(current);
    else return;
    event.preventDefault();
  };

  if (!current) return <div class="tiles vacant" style={{ height: `${height}px` }} />;
  return (
    <div
      class="tiles"
      role="listbox"
      tabIndex={0}
      aria-label={label}
      aria-activedescendant={`${optionId}-${at}`}
      title={describe(current.shard)}
      onMouseMove={(event) => moveTo(under(event))}
      onMouseLeave={() => onPoint(0)}
      onClick={(event) => open(tiles[under(event)])}
      onFocus={() => moveTo(at)}
      onBlur={() => onPoint(0)}
      onKeyDown={onKeyDown}
    >
      <svg width={width} height={height} aria-hidden="true">
        {drawing}
        {outlined && <path class="marked" d={outline(outlined, 1.5)} />}
      </svg>
      <div
        id={`${optionId}-${at}`}
        class="unseen"
        role="option"
        tabIndex={-1}
        aria-selected="true"
        aria-posinset={at + 1}
        aria-setsize={tiles.length}
      >
        {describe(current.shard)}
      </div>
    </div>
  );
}

function describe(shard: Shard): string {
  const leader = shard.leader ? `led by store ${shard.leader}` : "no leader";
  const load = `${rate(shard.work)} request units per second`;
  return `Shard ${shard.id}: ${shard.condition}, ${leader}, ${count(shard.keys)} keys, ${size(shard.bytes)}, ${load}`;
}

/** Shards that share a pixel of the key space overlap. The worst, or the busiest, must be on top. */
function layer(look: string): number {
  const order = ["heat1", "heat2", "heat3", "heat4", "degraded", "electing", "down", "split"];
  return order.findIndex((name) => look.endsWith(name));
}

function draw(tiles: Tile[]) {
  const paths = new Map<string, string>();
  const add = (look: string, path: string) => paths.set(look, (paths.get(look) ?? "") + path);
  for (const tile of tiles) add(tile.look, outline(tile, 0));
  for (const tile of tiles) {
    if (tile.splitting) add("split", `M${tile.x + tile.width / 2} ${tile.y - 2}v${tile.height + 4}`);
  }
  const labelled = tiles.filter((tile) => tile.height > 18 && tile.width >= 4 + 7 * String(tile.shard.id).length);
  return (
    <g>
      {[...paths]
        .sort(([a], [b]) => layer(a) - layer(b))
        .map(([look, path]) => (
          <path key={look} class={look} d={path} />
        ))}
      {labelled.map(({ shard, x, y, width, height, look }) => (
        <text key={shard.id} class={look} x={x + width / 2} y={y + height / 2}>
          {shard.id}
        </text>
      ))}
    </g>
  );
}

/** A tile's path, grown on all sides. Only large tiles get round corners, which are slow to draw by the thousand. */
function outline(tile: Tile, grow: number): string {
  const x = tile.x - grow;
  const y = tile.y - grow;
  const width = tile.width + 2 * grow;
  const height = tile.height + 2 * grow;
  if (tile.width < 16) return `M${x} ${y}h${width}v${height}h${-width}z`;
  const r = 6 + grow;
  const across = width - 2 * r;
  const down = height - 2 * r;
  const arc = (dx: number, dy: number) => `a${r} ${r} 0 0 1 ${dx} ${dy}`;
  return `M${x + r} ${y}h${across}${arc(r, r)}v${down}${arc(-r, r)}h${-across}${arc(-r, -r)}v${-down}${arc(r, -r)}z`;
}
