import { useMemo, useState } from "preact/hooks";
import { count, most, percent, plural, rate, size } from "./format";
import { useWidth } from "./hooks";
import { amountOf, type Field, layOut, type Measure, measures } from "./map_layout";
import { Links } from "./map_links";
import { ShardPanel, StorePanel } from "./map_panel";
import { Tiles } from "./map_tiles";
import { Operations } from "./operations";
import { Badge, Card, Choice, Empty, ShardLink, StoreLink, Table } from "./parts";
import { diskUsed, isAway, ShardBadge, StoreBadge } from "./status";
import type { Session, Shard, State, Store } from "./types";

export function MapPage({ state, route, session }: { state: State; route: string[]; session: Session }) {
  const [measure, setMeasure] = useState<Measure>("health");
  const [kind, id] = [route[0], Number(route[1])];
  return (
    <div class="map">
      <div class="stack">
        <div class="toolbar">
          <Choice<Measure> label="Colour shards by" options={measures} value={measure} onChange={setMeasure} />
          <Legend state={state} measure={measure} />
          <GoToShard />
        </div>
        <Drawing state={state} measure={measure} shard={kind === "shard" ? id : 0} store={kind === "store" ? id : 0} />
        <div class="columns">
          <Shards state={state} measure={measure} />
          <Operations state={state} />
        </div>
      </div>
      {kind === "shard" && <ShardPanel key={id} id={id} state={state} session={session} />}
      {kind === "store" && <StorePanel key={id} id={id} state={state} session={session} />}
    </div>
  );
}

function Legend({ state, measure }: { state: State; measure: Measure }) {
  const highest = most(state.shards, (shard) => amountOf(shard, measure));
  const swatch = (look: string, name: string) => (
    <li>
      <i class={look} />
      {name}
    </li>
  );
  const color = measure === "health" ? "ok" : "heat2";
  return (
    <ul class="key" aria-label="Legend">
      {swatch(`leader ${color}`, "leader")}
      {swatch(`follower ${color}`, "follower")}
      {measure === "health" ? (
        <>
          {swatch("leader degraded", "lacks a replica")}
          {swatch("leader down", "no leader")}
        </>
      ) : (
        <li>
          0
          <span class="ramp">
            {[0, 1, 2, 3, 4].map((step) => (
              <i key={step} class={`leader heat${step}`} />
            ))}
          </span>
          {measure === "size" ? size(highest) : `${rate(highest)} per second`}
        </li>
      )}
    </ul>
  );
}

function GoToShard() {
  const [id, setId] = useState("");
  const submit = (event: Event) => {
    event.preventDefault();
    location.hash = `#/map/shard/${id}`;
  };
  return (
    <form onSubmit={submit}>
      <input
        aria-label="Go to shard"
        placeholder="Go to shard"
        inputMode="numeric"
        pattern="[0-9]+"
        required
        size={10}
        value={id}
        onInput={(e) => setId(e.currentTarget.value)}
      />
    </form>
  );
}

interface DrawingProps {
  state: State;
  measure: Measure;
  /** What the panel shows, or 0. */
  shard: number;
  store: number;
}

function Drawing({ state, measure, shard, store: chosen }: DrawingProps) {
  const [frame, width] = useWidth();
  const [pointed, setPointed] = useState(0);
  const layout = useMemo(() => (width > 0 ? layOut(state, measure, width) : null), [state, measure, width]);
  const marked = pointed || shard;
  return (
    <div ref={frame} class="stack">
      {layout && (
        <>
          <Card title="Key space" aside={`${plural(state.shards.length, "shard")}, by their ranges of hashes`}>
            <Tiles label="Shards by range" field={layout.keyspace} marked={marked} onPoint={setPointed} />
          </Card>
          <div class="stores" style={{ gridTemplateColumns: `repeat(${layout.columns}, minmax(0, 1fr))` }}>
            {layout.stores.map(({ store, field }) => (
              <StoreCard
                key={store.id}
                store={store}
                field={field}
                chosen={store.id === chosen}
                cutOff={state.issues.some((i) => i.store === store.id && i.kind?.endsWith("_link"))}
                marked={marked}
                onPoint={setPointed}
              />
            ))}
            <Links state={state} layout={layout} />
          </div>
        </>
      )}
    </div>
  );
}

interface StoreCardProps {
  store: Store;
  field: Field;
  chosen: boolean;
  /** A store or a router does not reach it. */
  cutOff: boolean;
  marked: number;
  onPoint(shard: number): void;
}

function StoreCard({ store, field, chosen, cutOff, marked, onPoint }: StoreCardProps) {
  const roomy = field.width > 190;
  return (
    <div class={`card store${isAway(store) ? " away" : ""}${chosen ? " chosen" : ""}`} data-store={store.id}>
      <header>
        <h2>
          <StoreLink id={store.id} />
        </h2>
        {cutOff ? <Badge tone="bad">broken link</Badge> : <StoreBadge store={store} />}
      </header>
      <p class="muted">{[store.addr, store.labels?.zone].filter(Boolean).join(" · ")}</p>
      <Tiles label={`Replicas on store ${store.id}`} field={field} marked={marked} onPoint={onPoint} />
      <footer>
        <span>
          leads <b>{count(store.leaders)}</b>
        </span>
        {roomy && <b>{size(store.bytes)}</b>}
        <span>
          work <b>{rate(store.work)}</b>/s
        </span>
        {field.width > 260 && (
          <span>
            disk <b>{percent(Math.round(diskUsed(store) * 100) / 100)}</b>
          </span>
        )}
      </footer>
    </div>
  );
}

const shownShards = 16;
const severity = { ok: 0, degraded: 1, electing: 2, down: 3 };
const orders = { health: "worst first", load: "busiest first", size: "largest first" };

function Shards({ state, measure }: { state: State; measure: Measure }) {
  const weight = (shard: Shard) => (measure === "health" ? severity[shard.condition] : amountOf(shard, measure));
  const shards = state.shards.toSorted((a, b) => weight(b) - weight(a) || a.id - b.id).slice(0, shownShards);
  const part = shards.length < state.shards.length ? `${shards.length} of ${count(state.shards.length)}, ` : "";
  return (
    <Card title="Shards" aside={part + orders[measure]}>
      {shards.length === 0 && <Empty>Shards are made once enough stores have registered.</Empty>}
      <Table wraps label="Shards" columns={["Shard", "State", "Leader", ">Keys", ">Size", ">Work/s"]}>
        {shards.map((shard) => (
          <tr key={shard.id}>
            <td>
              <ShardLink id={shard.id} />
            </td>
            <td>
              <ShardBadge condition={shard.condition} />
            </td>
            <td>{shard.leader ? `store ${shard.leader}` : "none"}</td>
            <td class="number">{count(shard.keys)}</td>
            <td class="number">{size(shard.bytes)}</td>
            <td class="number">{rate(shard.work)}</td>
          </tr>
        ))}
      </Table>
    </Card>
  );
}
