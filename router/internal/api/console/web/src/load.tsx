import { show } from "./bytes";
import { clock, count, duration, most, plural, rate, size } from "./format";
import { etcd, type Located, linkTo, splitFull } from "./keys_place";
import { Connections } from "./load_clients";
import { Namespaces } from "./load_namespaces";
import { Quota } from "./load_quota";
import type { Key, Load, Traffic, Usage } from "./load_types";
import { Badge, Card, Empty, Meter, Notice, ShardLink, Table } from "./parts";
import { usePoll } from "./poll";
import type { Session } from "./types";

export function LoadPage({ session }: { session: Session }) {
  const { data: load, error } = usePoll<Load>("load", 3000);
  return (
    <>
      {error && <Notice tone="bad" text={error.message} />}
      {load?.coverage?.missing.map(({ addr, why }) => (
        <Notice key={addr} tone="warn" text={`the figures lack router ${addr}: ${why}`} />
      ))}
      {load && (
        <>
          <p class="muted">{describeScope(load)}</p>
          <div class="columns">
            <HotKeys load={load} session={session} />
            {load.scope?.cluster && <HotShards load={load} />}
          </div>
          <Namespaces session={session} />
          <Users load={load} />
          <SlowRequests load={load} session={session} />
          {load.scope?.all_users && <Connections session={session} />}
        </>
      )}
    </>
  );
}

function describeScope({ coverage, scope }: Load): string {
  return [
    `Estimated from samples of the last 10 to 20 seconds, on ${plural(coverage?.answered.length ?? 0, "router")}.`,
    !scope?.cluster && "Only your own requests count.",
    !scope?.all_keys && "Keys that you may not read are left out.",
    !scope?.all_users && "Other users are not named.",
  ]
    .filter(Boolean)
    .join(" ");
}

function requests(traffic?: Traffic): number {
  return traffic ? traffic.reads_per_second + traffic.writes_per_second : 0;
}

function TrafficCells({ traffic, highest }: { traffic?: Traffic; highest: number }) {
  return (
    <>
      <td class="number">{rate(traffic?.reads_per_second ?? 0)}</td>
      <td class="number">{rate(traffic?.writes_per_second ?? 0)}</td>
      <td class="bar">
        <Meter fraction={requests(traffic) / highest} />
      </td>
    </>
  );
}

/** Shows a key as its application names it, and then its place. */
function KeyLink({ of, session }: { of?: Key; session: Session }) {
  if (!of) return <span class="muted">none</span>;
  const stored = atob(of.prefix);
  const at: Located = of.etcd
    ? { namespace: of.etcd, database: etcd, key: stored }
    : (session.has_keyspaces && splitFull(stored)) || { namespace: "", database: "0", key: stored };
  const place = of.etcd
    ? `etcd ${of.etcd}`
    : [at.namespace, at.database !== "0" && `database ${at.database}`].filter(Boolean).join(", ");
  return (
    <>
      <a class="bytes" href={linkTo(at, at.key)}>
        {(show(at.key) || "all keys") + (of.length > stored.length ? "…" : "")}
      </a>
      {place && <span class="muted"> ({place})</span>}
    </>
  );
}

function HotKeys({ load: { keys }, session }: { load: Load; session: Session }) {
  const highest = most(keys, (k) => requests(k.traffic));
  return (
    <Card title="Hot keys">
      {keys.length === 0 ? (
        <Empty>No requests were sampled.</Empty>
      ) : (
        <Table wraps label="Hot keys" columns={["Key", ">Reads/s", ">Writes/s", "Load", ">Shard", "Users"]}>
          {keys.map(({ key, shard, users, traffic }) => (
            <tr key={`${key?.etcd} ${key?.prefix} ${key?.checksum}`}>
              <td class="cut">
                <KeyLink of={key} session={session} />
              </td>
              <TrafficCells traffic={traffic} highest={highest} />
              <td class="number">{shard}</td>
              <td>{users.map((u) => u.user).join(", ")}</td>
            </tr>
          ))}
        </Table>
      )}
    </Card>
  );
}

function HotShards({ load: { shards } }: { load: Load }) {
  const highest = most(shards, (s) => requests(s.traffic));
  return (
    <Card title="Hot shards">
      {shards.length === 0 ? (
        <Empty>No requests were sampled.</Empty>
      ) : (
        <Table wraps label="Hot shards" columns={["Shard", "Leader", ">Reads/s", ">Writes/s", "Load"]}>
          {shards.map(({ shard, leader_store, traffic }) => (
            <tr key={shard}>
              <td>
                <ShardLink id={shard} />
              </td>
              <td>{leader_store === "0" ? "unknown" : `store ${leader_store}`}</td>
              <TrafficCells traffic={traffic} highest={highest} />
            </tr>
          ))}
        </Table>
      )}
    </Card>
  );
}

function Users({ load }: { load: Load }) {
  const rows: Usage[] = load.cluster ? [load.cluster, ...load.users] : load.users;
  return (
    <Card title="Users and quotas">
      <Table wraps label="Users and quotas" columns={["User", "Requests/s", "Bytes/s", "Keys", "Storage"]}>
        {rows.map((usage) => (
          <tr key={usage.user}>
            <td>
              {usage.user || <b>Whole cluster</b>} {usage.throttled && <Badge tone="bad">throttled</Badge>}
            </td>
            <Quota used={requests(usage.traffic)} quota={Number(usage.quota_requests_per_second)} format={rate} />
            <Quota
              used={usage.traffic?.bytes_per_second ?? 0}
              quota={Number(usage.quota_bytes_per_second)}
              format={size}
            />
            {usage.quota_keys === "0" ? (
              <td class="muted">no quota</td>
            ) : (
              <Quota used={Number(usage.keys)} quota={Number(usage.quota_keys)} format={count} />
            )}
            {usage.quota_storage_bytes === "0" ? (
              <td class="muted">no quota</td>
            ) : (
              <Quota used={Number(usage.storage_bytes)} quota={Number(usage.quota_storage_bytes)} format={size} />
            )}
          </tr>
        ))}
      </Table>
    </Card>
  );
}

function SlowRequests({ load: { slow_requests }, session }: { load: Load; session: Session }) {
  const took = (us: string) => <td class="number">{duration(Number(us) / 1000)}</td>;
  return (
    <Card title="Slow requests" aside="newest first">
      {slow_requests.length === 0 ? (
        <Empty>No router has recorded a slow request.</Empty>
      ) : (
        <Table
          wraps
          label="Slow requests"
          columns={["Time", "Call", "Key", "User", ">Shard", "Outcome", ">Took", ">Router", ">Wire", ">Store"]}
        >
          {slow_requests.map((slow) => (
            <tr key={`${slow.router} ${slow.at_ms} ${slow.took_us} ${slow.key?.checksum}`}>
              <td>{clock(Number(slow.at_ms))}</td>
              <td>{slow.call.replaceAll("_", " ")}</td>
              <td class="cut">
                <KeyLink of={slow.key} session={session} />
              </td>
              <td>{slow.user}</td>
              <td class="number">{slow.shard}</td>
              <td>
                <Badge tone={slow.outcome === "ok" ? "good" : "bad"}>{slow.outcome.replaceAll("_", " ")}</Badge>
              </td>
              {took(slow.took_us)}
              {took(slow.router_us)}
              {took(slow.wire_us)}
              {took(slow.store_us)}
            </tr>
          ))}
        </Table>
      )}
    </Card>
  );
}
