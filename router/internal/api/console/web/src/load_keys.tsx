// The parts of the Load page that show work, and the keys and shards with the most of it.
import { bytesOf, show } from "./bytes";
import { most, rate, size } from "./format";
import { etcd, type Located, linkTo, splitFull } from "./keys_place";
import type { Client, Key, Load, Work } from "./load_types";
import { Card, Empty, Meter, ShardLink, Table } from "./parts";
import type { Session } from "./types";

export function requests(traffic?: Work): number {
  return traffic ? traffic.reads_per_second + traffic.writes_per_second : 0;
}

/** In request units per second. */
export function work(traffic?: Work): number {
  return requests(traffic) + (traffic?.extra_units_per_second ?? 0);
}

const trafficColumns = [">Work/s", "Load", ">Reads/s", ">Writes/s"];

function TrafficCells({ traffic, highest }: { traffic?: Work; highest: number }) {
  return (
    <>
      <td class="number">{rate(work(traffic))}</td>
      <td class="bar">
        <Meter fraction={work(traffic) / highest} />
      </td>
      <td class="number">{rate(traffic?.reads_per_second ?? 0)}</td>
      <td class="number">{rate(traffic?.writes_per_second ?? 0)}</td>
    </>
  );
}

/** Shows a key as its application names it, and then its place. */
export function KeyLink({ of, session }: { of?: Key; session: Session }) {
  if (!of) return <span class="muted">none</span>;
  const stored = atob(of.prefix);
  const at: Located = of.etcd
    ? { namespace: of.etcd, database: etcd, key: stored }
    : (session.has_keyspaces && splitFull(stored)) || { namespace: "", database: "0", key: stored };
  const place = of.etcd
    ? `etcd ${of.etcd}`
    : [at.namespace, at.database !== "0" && `database ${at.database}`].filter(Boolean).join(", ");
  const notes = [of.is_prefix && at.key !== "" && "prefix", place].filter(Boolean).join(", ");
  return (
    <>
      <a class="bytes" href={linkTo(at, at.key)}>
        {(show(at.key) || "all keys") + (of.length > stored.length ? "…" : "")}
      </a>
      {notes && <span class="muted"> ({notes})</span>}
    </>
  );
}

function clientName({ addr, name }: Client): string {
  return name === "" ? addr : `${addr} (${show(bytesOf(name))})`;
}

export function HotKeys({
  load: { keys },
  session,
  onChoose,
}: {
  load: Load;
  session: Session;
  onChoose(key?: Key): void;
}) {
  const highest = most(keys, (k) => work(k.traffic));
  const hasClients = keys.some((k) => k.clients.length > 0);
  const columns = ["Key", ...trafficColumns, ">Bytes/s", ">Shard", "Users"];
  return (
    <Card title="Hot keys" aside="a scan or watch counts for its prefix">
      {keys.length === 0 ? (
        <Empty>No requests were sampled.</Empty>
      ) : (
        <Table wraps label="Hot keys" columns={hasClients ? [...columns, "Connections"] : columns}>
          {keys.map(({ key, shard, users, traffic, clients: [busiest, ...others] }) => (
            <tr key={`${key?.etcd} ${key?.prefix} ${key?.checksum} ${key?.is_prefix}`}>
              <td class="cut">
                <KeyLink of={key} session={session} />
              </td>
              <TrafficCells traffic={traffic} highest={highest} />
              <td class="number">{size(traffic?.bytes_per_second ?? 0)}</td>
              <td class="number">{shard === "0" ? "–" : shard}</td>
              <td>{users.map((u) => u.user).join(", ")}</td>
              {hasClients && (
                <td class="cut">
                  {busiest && (
                    <button type="button" class="small" title="List its connections" onClick={() => onChoose(key)}>
                      {clientName(busiest) + (others.length > 0 ? " and more" : "")}
                    </button>
                  )}
                </td>
              )}
            </tr>
          ))}
        </Table>
      )}
    </Card>
  );
}

export function HotShards({ load: { shards } }: { load: Load }) {
  const highest = most(shards, (s) => work(s.traffic));
  return (
    <Card title="Hot shards">
      {shards.length === 0 ? (
        <Empty>No requests were sampled.</Empty>
      ) : (
        <Table wraps label="Hot shards" columns={["Shard", "Leader", ...trafficColumns]}>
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

export function HotNamespaces({ load: { namespaces } }: { load: Load }) {
  const highest = most(namespaces, (n) => work(n.traffic));
  return (
    <Card title="Busiest tenants">
      <Table wraps label="Busiest tenants" columns={["Namespace", ...trafficColumns]}>
        {namespaces.map(({ name, traffic }) => (
          <tr key={name}>
            <td class="cut">{name}</td>
            <TrafficCells traffic={traffic} highest={highest} />
          </tr>
        ))}
      </Table>
    </Card>
  );
}
