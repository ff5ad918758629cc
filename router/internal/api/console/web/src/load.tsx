import { useState } from "preact/hooks";
import { clock, count, duration, plural, rate, size } from "./format";
import { Connections } from "./load_clients";
import { HotKeys, HotNamespaces, HotShards, KeyLink, requests, work } from "./load_keys";
import { Namespaces } from "./load_namespaces";
import { Quota } from "./load_quota";
import type { ClientFilter, Load, Usage } from "./load_types";
import { describeWait } from "./load_wait";
import { Badge, Card, Empty, Notice, Table } from "./parts";
import { usePoll } from "./poll";
import type { Session } from "./types";

export function LoadPage({ session }: { session: Session }) {
  const { data: load, error } = usePoll<Load>("load", 3000);
  const [filter, setFilter] = useState<ClientFilter>({});
  return (
    <>
      {error && <Notice tone="bad" text={error.message} />}
      {load?.coverage?.missing.map(({ addr, why }) => (
        <Notice key={addr} tone="warn" text={`the figures lack router ${addr}: ${why}`} />
      ))}
      {load && (
        <>
          <p class="muted">{describeScope(load)}</p>
          <HotKeys load={load} session={session} onChoose={(key) => setFilter({ key })} />
          {load.scope?.cluster && (
            <div class="columns">
              <HotShards load={load} />
              {load.namespaces.length > 0 && <HotNamespaces load={load} />}
            </div>
          )}
          <Namespaces session={session} />
          <Users load={load} />
          <SlowRequests load={load} session={session} />
          {load.scope?.all_users && <Connections session={session} filter={filter} onFilter={setFilter} />}
        </>
      )}
    </>
  );
}

function describeScope({ coverage, scope }: Load): string {
  return [
    `Estimated from samples of the last 10 to 20 seconds, on ${plural(coverage?.answered.length ?? 0, "router")}.`,
    "Work is in request units: a small get or put is one.",
    !scope?.cluster && "Only your own requests count.",
    !scope?.all_keys && "Keys that you may not read are left out.",
    !scope?.all_users && "Other users are not named.",
  ]
    .filter(Boolean)
    .join(" ");
}

function Users({ load }: { load: Load }) {
  const rows: Usage[] = load.cluster ? [load.cluster, ...load.users] : load.users;
  return (
    <Card title="Users and quotas">
      <Table wraps label="Users and quotas" columns={["User", "Work/s", "Requests/s", "Bytes/s", "Keys", "Storage"]}>
        {rows.map((usage) => (
          <tr key={usage.user}>
            <td>
              {usage.user || <b>Whole cluster</b>} {usage.throttled && <Badge tone="bad">throttled</Badge>}
            </td>
            <td>{rate(work(usage.traffic))}</td>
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
          columns={[
            "Time",
            "Call",
            "Key",
            "User",
            ">Shard",
            "Outcome",
            ">Took",
            ">Router",
            ">Wire",
            ">Store",
            ">Attempts",
            "Waited longest for",
          ]}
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
              <td class="number">{slow.attempts}</td>
              <td>
                {slow.waited && describeWait(slow.waited)}
                {slow.waited?.key && <KeyLink of={slow.waited.key} session={session} />}
                {slow.waited && <span class="muted"> ({duration(Number(slow.waited.took_us) / 1000)})</span>}
              </td>
            </tr>
          ))}
        </Table>
      )}
    </Card>
  );
}
