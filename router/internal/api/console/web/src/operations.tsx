import { clock, duration, plural, size } from "./format";
import { Icon } from "./icons";
import type { NamespaceStatus } from "./load_types";
import { Card, Empty, Meter, Sentence, ShardLink, StoreLink } from "./parts";
import { usePoll } from "./poll";
import { isSpreading, SpreadingRow } from "./spreading";
import type { Drain, Operation, State } from "./types";

const shownRows = 6;

/** What runs now, and in the remaining room what has ended. */
export function Operations({ state: { running, history, drains } }: { state: State }) {
  const rows = [...running, ...history].slice(0, shownRows);
  const { data } = usePoll<{ namespaces: NamespaceStatus[] }>("namespaces", 2000);
  const spreading = (data?.namespaces ?? []).filter(isSpreading);
  const active = running.length + spreading.filter(({ usage }) => usage.spread_runs).length;
  return (
    <Card title="Operations" aside={active > 0 ? `${active} running` : "none running"}>
      {rows.length + drains.length + spreading.length === 0 && (
        <Empty>Moves, splits and leader transfers appear here.</Empty>
      )}
      <ul class="operations">
        {spreading.map((status) => (
          <SpreadingRow key={status.namespace.id} status={status} />
        ))}
        {drains.map((drain) => (
          <DrainRow key={`store ${drain.store}`} drain={drain} />
        ))}
        {rows.map((op) => (
          <OperationRow key={op.number} op={op} />
        ))}
      </ul>
    </Card>
  );
}

function effect({ change: { kind, from, to }, children }: Operation): string {
  return {
    move: `replica from store ${from} to ${to}`,
    add: `new replica on store ${to}`,
    remove: `replica off store ${from}`,
    transfer: from ? `leader from store ${from} to ${to}` : `leader to store ${to}`,
    split: `split into shards ${children?.join(" and ")}`,
    "": "change of members",
  }[kind];
}

export function OperationRow({ op }: { op: Operation }) {
  const step = op.step ?? 1;
  const copied = op.bytes_total > 0 ? op.bytes_done / op.bytes_total : 0;
  const tone = op.ended ? (op.outcome === "done" ? "good" : "warn") : "info";
  return (
    <li class={tone}>
      <Icon name={tone} />
      <div>
        <p>
          <ShardLink id={op.shard} />: {effect(op)}
        </p>
        <p class="muted">
          <Sentence text={op.why} /> {op.ended && op.outcome !== "done" && <Sentence text={op.outcome ?? ""} />}
        </p>
        {!op.ended && (
          <>
            <Meter fraction={(step - 1 + Math.min(1, copied)) / op.steps.length} />
            <p class="muted">
              Step {step} of {op.steps.length}: {op.steps[step - 1]}
              {op.bytes_total > 0 && `, ${size(op.bytes_done)} of ${size(op.bytes_total)}`}
              {op.left_ms > 0 && `, ${duration(op.left_ms)} left`}
              {op.waits && ` (waits: ${op.waits})`}
            </p>
          </>
        )}
      </div>
      {op.ended && <time title={`took ${duration(op.took_ms)}`}>{clock(Date.parse(op.ended))}</time>}
    </li>
  );
}

export function DrainRow({ drain }: { drain: Drain }) {
  const progress = drain.empty
    ? `${drain.stopped ? "it has stopped, so" : "switch it off, then"} run \`miructl store remove ${drain.store}\``
    : `${plural(drain.replicas_left, "replica")} and ${size(drain.bytes_left)} left`;
  return (
    <li class={drain.empty ? "good" : "info"}>
      <Icon name={drain.empty ? "good" : "info"} />
      <div>
        <p>
          <StoreLink id={drain.store} /> is {drain.empty ? "empty" : "draining"}
        </p>
        <p class="muted">
          <Sentence text={progress} />
        </p>
      </div>
    </li>
  );
}
