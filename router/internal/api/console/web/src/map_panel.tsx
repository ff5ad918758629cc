// The panel beside the map, with one shard or store.
import type { ComponentChildren } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { type Action, ActionDialog } from "./action";
import { count, duration, percent, rate, size } from "./format";
import { Icon } from "./icons";
import { Why } from "./map_why";
import { DrainRow, OperationRow } from "./operations";
import { Empty, Facts, Notice, Sentence, ShardLink, StoreLink, Table } from "./parts";
import { usePoll } from "./poll";
import { isAway, ShardBadge, StoreBadge } from "./status";
import type { Operation, Replica, Session, Shard, ShardDetail, State, Store } from "./types";

interface Props {
  id: number;
  state: State;
  session: Session;
}

function Panel({ title, badge, children }: { title: string; badge?: ComponentChildren; children: ComponentChildren }) {
  const heading = useRef<HTMLHeadingElement>(null);
  useEffect(() => {
    const opener = document.activeElement;
    heading.current?.focus({ preventScroll: true });
    const close = (event: KeyboardEvent) => {
      if (event.key !== "Escape" || document.querySelector("dialog[open]")) return;
      location.hash = "#/map";
      if (opener instanceof HTMLElement) opener.focus({ preventScroll: true });
    };
    addEventListener("keydown", close);
    return () => removeEventListener("keydown", close);
  }, []);
  return (
    <section class="card panel" aria-label={title}>
      <header>
        <h2 ref={heading} tabIndex={-1}>
          {title}
        </h2>
        {badge}
        <a class="button plain" href="#/map" aria-label="Close">
          <Icon name="close" />
        </a>
      </header>
      {children}
    </section>
  );
}

export function ShardPanel({ id, state, session }: Props) {
  const shard = state.shards.find((s) => s.id === id);
  const { data: detail } = usePoll<ShardDetail>(shard ? `shards/${id}` : null, 1000);
  if (!shard) {
    const ended = (op: Operation) => op.shard === id && (op.outcome ?? "done") === "done";
    const [low, high] = [...state.running, ...state.history].find((op) => op.children && ended(op))?.children ?? [];
    return (
      <Panel title={`Shard ${id}`}>
        {low && high ? (
          <Empty>
            It has split into <ShardLink id={low}>shard {low}</ShardLink> and{" "}
            <ShardLink id={high}>shard {high}</ShardLink>.
          </Empty>
        ) : (
          <Empty>There is no such shard, or it has split.</Empty>
        )}
      </Panel>
    );
  }
  const hex = (hash: number) => hash.toString(16).padStart(8, "0");
  const running = state.running.find((op) => op.shard === id);
  return (
    <Panel title={`Shard ${id}`} badge={<ShardBadge condition={shard.condition} />}>
      {detail?.outage && <Notice tone="bad" text={detail.outage} />}
      {running && (
        <ul class="operations">
          <OperationRow op={running} />
        </ul>
      )}
      <Facts
        facts={[
          ["Hashes", `${hex(shard.first)}–${hex(shard.last)}`],
          ["Share of all hashes", percent((shard.last - shard.first + 1) / 2 ** 32)],
          ["Keys", count(shard.keys)],
          ["Size", size(shard.bytes)],
          ["Reads/s", rate(shard.reads)],
          ["Writes/s", rate(shard.writes)],
          ["Work/s", `${rate(shard.work)} request units`],
          ["Generation", detail?.generation ?? "…"],
          ["Term", detail?.term_in_generation ?? "…"],
        ]}
      />
      <Table label="Replicas" columns={["Replica", "Role", "State", ">Applied"]}>
        {detail?.replicas.map((replica) => (
          <ReplicaRow key={replica.store} replica={replica} state={state} />
        ))}
      </Table>
      <Actions actions={shardActions(shard, state)} session={session} />
      <Why path={`shards/${id}/why`} />
    </Panel>
  );
}

function ReplicaRow({ replica, state }: { replica: Replica; state: State }) {
  const away = !replica.connected || state.stores.some((store) => store.id === replica.store && isAway(store));
  return (
    <tr>
      <td>
        <StoreLink id={replica.store} />
      </td>
      <td>{replica.leads ? <b>leader</b> : replica.role}</td>
      <td title={replica.reason}>{away ? <span class="alarm">not connected</span> : replica.state}</td>
      <td class="number">{replica.applied_text}</td>
    </tr>
  );
}

function shardActions(shard: Shard, state: State): Action[] {
  const request = { shard: shard.id };
  const others = state.stores.map((store) => store.id).filter((store) => !shard.stores.includes(store));
  return [
    {
      name: "transfer",
      button: "Transfer leader",
      title: `Transfer the leadership of shard ${shard.id}`,
      request,
      to: shard.stores.filter((store) => store !== shard.leader),
    },
    {
      name: "move",
      button: "Move replica",
      title: `Move a replica of shard ${shard.id}`,
      request: { ...request, from: shard.stores.find((store) => store !== shard.leader) ?? shard.leader },
      from: shard.stores,
      to: others,
    },
    { name: "split", button: "Split", title: `Split shard ${shard.id}`, request },
  ];
}

export function StorePanel({ id, state, session }: Props) {
  const store = state.stores.find((s) => s.id === id);
  if (!store) {
    return (
      <Panel title={`Store ${id}`}>
        <Empty>There is no such store, or it was removed.</Empty>
      </Panel>
    );
  }
  const drain = state.drains.find((d) => d.store === id);
  const action: Action = drain
    ? { name: "undrain", button: "Cancel drain", title: `Cancel the drain of store ${id}`, request: { store: id } }
    : { name: "drain", button: "Drain", title: `Drain store ${id}`, request: { store: id } };
  const issues = state.issues.filter((issue) => issue.store === id || issue.from_store === id);
  return (
    <Panel title={`Store ${id}`} badge={<StoreBadge store={store} />}>
      {issues.map((issue) => (
        <Notice
          key={`${issue.kind} ${issue.from_store} ${issue.store}`}
          tone="warn"
          text={`${issue.what}: ${issue.todo}`}
        />
      ))}
      {drain && (
        <ul class="operations">
          <DrainRow drain={drain} />
        </ul>
      )}
      <Facts
        facts={[
          ["Address", store.addr],
          ["Last report", `${duration(store.last_report_ms_ago)} ago`],
          ...processFacts(store),
          ["Replicas", `${count(store.replicas)}, leads ${count(store.leaders)}`],
          ["Data", size(store.bytes)],
          ["Reads/s", rate(store.reads)],
          ["Writes/s", rate(store.writes)],
          ["Work/s", `${rate(store.work)} request units`],
          ["Free disk", `${size(store.available_bytes)} of ${size(store.capacity_bytes)}`],
          ["Raft log", `${size(store.log_bytes)} of ${size(store.log_limit_bytes)}`],
          ["Weight", weightOf(store)],
          [
            "Labels",
            Object.entries(store.labels ?? {})
              .map((label) => label.join("="))
              .join(", ") || "none",
          ],
        ]}
      />
      <Actions actions={[action]} session={session} />
      <Why path={`stores/${id}/why`} />
    </Panel>
  );
}

function weightOf({ weight, leader_weight, leader_weight_left_ms }: Store): string {
  if (leader_weight === undefined) return `${weight}`;
  const left = leader_weight_left_ms ? `, ${duration(leader_weight_left_ms)} left` : "";
  return `${weight} (${leader_weight} for leaders${left})`;
}

/** The last figures of a store that is away would pass for present ones, so only its version is shown. */
function processFacts(store: Store): [string, string][] {
  const { process } = store;
  if (!process) return [["Version", "unknown"]];
  if (isAway(store)) return [["Version", process.version]];
  const allowed = process.memory_bytes > 0 ? ` of ${size(process.memory_bytes)}` : "";
  return [
    ["Version", process.version],
    ["Uptime", duration(process.uptime_ms)],
    ["CPU", `${process.cpu_cores.toFixed(2)} cores`],
    ["Memory", size(process.resident_bytes) + allowed],
  ];
}

function Actions({ actions, session }: { actions: Action[]; session: Session }) {
  const [open, setOpen] = useState<Action | null>(null);
  return (
    <>
      <div class="buttons">
        {actions.map((action) => (
          <button key={action.name} type="button" disabled={session.no_actions !== ""} onClick={() => setOpen(action)}>
            {action.button}
          </button>
        ))}
      </div>
      {session.no_actions && (
        <p class="muted">
          <Sentence text={session.no_actions} />
        </p>
      )}
      {open && <ActionDialog action={open} onClose={() => setOpen(null)} />}
    </>
  );
}
