import { clock, count, duration, percent, plural, rate, size, sum } from "./format";
import { Icon } from "./icons";
import { Operations } from "./operations";
import { Charts } from "./overview_charts";
import { Badge, Card, Facts, Meter, Sentence, StoreLink, Table } from "./parts";
import { diskUsed, headline, isAway, StoreBadge } from "./status";
import type { Issue, Snapshot, State } from "./types";

export function OverviewPage({ snapshot, connected }: { snapshot: Snapshot; connected: boolean }) {
  const { state, no_driver } = snapshot;
  return (
    <>
      {connected && <Verdict snapshot={snapshot} />}
      {no_driver && state && (
        <p class="muted">
          Stores and shards are shown as they were at {clock(state.seen_ms)},{" "}
          {duration(snapshot.now_ms - state.seen_ms)} ago.
        </p>
      )}
      {state && <Figures state={state} />}
      <Charts samples={snapshot.traffic} />
      {state && (
        <div class="columns">
          <div class="stack">
            <Stores state={state} />
            <Settings state={state} />
          </div>
          <Operations state={state} />
        </div>
      )}
    </>
  );
}

const shownIssues = 4;

function Verdict({ snapshot }: { snapshot: Snapshot }) {
  const { tone, title, clients } = headline(snapshot);
  const { state, no_driver } = snapshot;
  const issues = no_driver ? [no_driver] : (state?.issues ?? []);
  const rows = issues.map((issue) => <IssueRow key={identity(issue)} issue={issue} />);
  return (
    <section class={`card verdict ${tone}`} aria-label="Health">
      <header>
        <Icon name={tone} />
        <div>
          <h2>{title}</h2>
          <p>{subtitle(clients, issues)}</p>
        </div>
      </header>
      {rows.slice(0, shownIssues)}
      {rows.length > shownIssues && (
        <details>
          <summary>{plural(rows.length - shownIssues, "more issue")}</summary>
          {rows.slice(shownIssues)}
        </details>
      )}
      {state?.notices?.map((notice) => (
        <p key={identity(notice)} class="remark">
          <Icon name="info" />
          <span>
            <Sentence text={notice.what} />
          </span>
        </p>
      ))}
      {state?.warnings?.map((warning) => (
        <p key={warning.what} class="remark">
          <Icon name="shield" />
          <span>
            <Sentence text={warning.what} /> <Sentence text={warning.todo} />
          </span>
        </p>
      ))}
    </section>
  );
}

function subtitle(clients: string, issues: Issue[]): string {
  const tasks = issues.filter((issue) => issue.todo).length;
  const work =
    tasks === 0 ? "Nothing to do." : `${plural(tasks, "issue")} ${tasks === 1 ? "needs" : "need"} your attention.`;
  return issues.some((issue) => issue.clients === clients) ? work : `${clients} ${work}`;
}

/** The text of an issue without its duration, which changes every second. */
function identity(issue: Issue): string {
  return issue.what.replace(/\d+ (s|min|h)\b/g, "");
}

function IssueRow({ issue }: { issue: Issue }) {
  return (
    <dl class="issue">
      <div>
        <dt>What happened</dt>
        <dd>
          <strong>
            <Sentence text={issue.what} />
          </strong>{" "}
          {issue.outage && <Badge tone="bad">outage</Badge>}
          {issue.store && <StoreLink id={issue.store}>Show on the map</StoreLink>}
          {issue.cause && (
            <details class="muted">
              <summary>Cause</summary>
              {issue.cause}
            </details>
          )}
        </dd>
      </div>
      {issue.clients && (
        <div>
          <dt>For clients</dt>
          <dd>{issue.clients}</dd>
        </div>
      )}
      <div>
        <dt>What to do</dt>
        <dd>
          <Sentence text={issue.todo || "nothing: this passes by itself"} /> {issue.advice}
        </dd>
      </div>
    </dl>
  );
}

function Figures({ state }: { state: State }) {
  const { stores, shards, cluster } = state;
  const up = stores.filter((store) => !isAway(store)).length;
  const serving = shards.filter((s) => s.condition === "ok" || s.condition === "degraded").length;
  const degraded = shards.filter((s) => s.condition === "degraded").length;
  const reads = sum(stores, (s) => s.reads);
  const writes = sum(stores, (s) => s.writes);
  const figures = [
    {
      name: "Stores up",
      value: count(up),
      unit: `of ${count(stores.length)}`,
      note: `${plural(cluster.routers.length, "router")}, ${plural(cluster.pds.length, "placement driver")}`,
      alarm: up < stores.length,
    },
    {
      name: "Shards serving",
      value: count(serving),
      unit: `of ${count(shards.length)}`,
      note:
        degraded > 0 ? `${count(degraded)} lack a replica` : `target of ${plural(cluster.replicas_wanted, "replica")}`,
      alarm: serving < shards.length,
    },
    {
      name: "Keys, estimated",
      value: count(sum(shards, (s) => s.keys)),
      note: `${size(sum(shards, (s) => s.bytes))} before replication`,
    },
    {
      name: "Cluster traffic",
      value: state.has_rates ? rate(reads + writes) : "…",
      unit: "per second",
      note: state.has_rates ? `${rate(reads)} reads, ${rate(writes)} writes` : "measuring",
    },
    ...backupFigures(cluster),
    ...standbyFigures(cluster),
  ];
  return (
    <dl class="figures">
      {figures.map(({ name, value, unit, note, alarm }) => (
        <div key={name} class="card">
          <dt>{name}</dt>
          <dd>
            <strong class={alarm ? "alarm" : undefined}>{value}</strong> {unit}
          </dd>
          <dd>{note}</dd>
        </div>
      ))}
    </dl>
  );
}

// Of several continuous backups it shows the one that is furthest behind.
function backupFigures({ backups = [] }: State["cluster"]) {
  const oldest = backups.toSorted((a, b) => b.age_seconds - a.age_seconds).slice(0, 1);
  return oldest.map(({ age_seconds, late, lacks_base }) => ({
    name: "Newest backup",
    value: duration(1000 * Math.ceil(age_seconds)),
    unit: "ago",
    note: lacks_base ? "has no base yet" : plural(backups.length, "continuous backup"),
    alarm: late,
  }));
}

const standbyNotes = {
  current: "read-only",
  late: "gets no deltas",
  seeding: "loads its first state",
  stopped: "has stopped",
};

function standbyFigures({ standby }: State["cluster"]) {
  if (!standby) return [];
  const { state, lag_seconds } = standby;
  return [
    {
      name: "Standby",
      value: state === "seeding" ? "…" : duration(1000 * Math.ceil(lag_seconds)),
      unit: "behind",
      note: standbyNotes[state],
      alarm: state === "late" || state === "stopped",
    },
  ];
}

const shownStores = 8;

function Stores({ state }: { state: State }) {
  const stores = state.stores.toSorted((a, b) => Number(isAway(b)) - Number(isAway(a)) || a.id - b.id);
  const all = <a href="#/map">{stores.length > shownStores ? `All ${stores.length} on the map` : "Open the map"}</a>;
  return (
    <Card title="Stores" aside={all}>
      <Table wraps label="Stores" columns={["Store", "State", ">Leads", ">Data", ">Work/s", "Disk used"]}>
        {stores.slice(0, shownStores).map((store) => (
          <tr key={store.id}>
            <td>
              <StoreLink id={store.id} /> <span class="muted wide">{store.addr}</span>
            </td>
            <td>
              <StoreBadge store={store} />
            </td>
            <td class="number">
              {count(store.leaders)} <span class="muted">of {count(store.replicas)}</span>
            </td>
            <td class="number">{size(store.bytes)}</td>
            <td class="number">{rate(store.work)}</td>
            <td>
              <span class="gauge">
                <Meter fraction={diskUsed(store)} />
                {percent(Math.round(diskUsed(store) * 100) / 100)}
              </span>
            </td>
          </tr>
        ))}
      </Table>
    </Card>
  );
}

function Settings({ state: { cluster } }: { state: State }) {
  return (
    <Card title="Cluster" aside={<a href="licenses.txt">Licenses</a>}>
      <Facts
        facts={[
          ["ID", cluster.cluster],
          ["Phase", cluster.phase],
          ["Leading placement driver", cluster.pd_leader],
          ["Feature level", cluster.feature_level.level],
          ["Durability", `${cluster.durability}: ${cluster.durability_meaning}`],
          ["Raft log", cluster.raft_log],
          ["WAL sync", cluster.wal_sync],
        ]}
      />
    </Card>
  );
}
