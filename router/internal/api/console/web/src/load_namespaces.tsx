import { count, rate, size } from "./format";
import { linkTo } from "./keys_place";
import { Etcds } from "./load_etcds";
import { Quota } from "./load_quota";
import type { NamespaceStatus } from "./load_types";
import { Badge, Card, Notice, Sentence, ShardLink, Table } from "./parts";
import { usePoll } from "./poll";
import { isSpreading, spreadingText } from "./spreading";
import type { Session } from "./types";

const policyNames: Record<string, string | undefined> = {
  EVICTION_ALLKEYS_LRU: "allkeys-lru",
  EVICTION_VOLATILE_LRU: "volatile-lru",
};

/** Shows nothing in a cluster without namespaces. */
export function Namespaces({ session }: { session: Session }) {
  const { data, error } = usePoll<{ namespaces: NamespaceStatus[] }>("namespaces", 3000);
  const all = [...(data?.namespaces ?? [])].sort((a, b) => a.namespace.name.localeCompare(b.namespace.name));
  if (all.length === 0) return error ? <Notice tone="warn" text={error.message} /> : null;
  const placed = all.filter(({ namespace }) => !namespace.spread && !namespace.removing);
  const sharing = placed.filter((status) => placed.some((other) => other !== status && other.shard === status.shard));
  return (
    <>
      <Card title="Namespaces" aside="sizes are from the last count">
        {error && <Notice tone="warn" text={error.message} />}
        <Table
          wraps
          label="Namespaces"
          columns={["Namespace", "Shard", "Requests/s", "Bytes/s", "Keys", "Storage", "Eviction"]}
        >
          {all.map((status) => (
            <Row
              key={status.namespace.id}
              status={status}
              shares={sharing.includes(status)}
              linksShard={session.may_view}
            />
          ))}
        </Table>
        {all.filter(isSpreading).map((status) => (
          <p class="muted" key={status.namespace.id}>
            Namespace {status.namespace.name} is being spread: {spreadingText(status)}.
          </p>
        ))}
        {sharing.length > 0 && (
          <p class="muted">
            <Sentence text="Namespaces that share a shard wait for each other's large commits. `miructl namespace isolate NAME` gives one a shard of its own." />
          </p>
        )}
      </Card>
      <Etcds namespaces={all} />
    </>
  );
}

function Row({ status, shares, linksShard }: { status: NamespaceStatus; shares: boolean; linksShard: boolean }) {
  const { namespace, usage, shard } = status;
  const { quota } = namespace;
  const requests = usage.reads_per_second + usage.writes_per_second;
  const policy = policyNames[quota?.eviction ?? ""];
  const evicts = policy !== undefined && !usage.eviction_exhausted;
  return (
    <tr>
      <td>
        <a href={linkTo({ namespace: namespace.name, database: "" }, "")}>{namespace.name}</a>{" "}
        {namespace.etcd && <Badge tone="info">etcd</Badge>}
        {namespace.removing && <Badge tone="warn">removing</Badge>}
        {isSpreading(status) && <Badge tone="info">spreading</Badge>}
        {usage.throttled && <Badge tone="bad">throttled</Badge>}
      </td>
      <td>
        {namespace.spread ? "spread" : linksShard ? <ShardLink id={shard} /> : `shard ${shard}`}
        {shares && <span class="muted">, shared</span>}
        {status.isolated_in && <span class="muted">, isolated</span>}
      </td>
      <Quota used={requests} quota={Number(quota?.requests_per_second ?? 0)} format={rate} />
      <Quota used={usage.bytes_per_second} quota={Number(quota?.bytes_per_second ?? 0)} format={size} />
      {usage.counted ? (
        <>
          <Quota used={Number(usage.keys)} quota={Number(quota?.keys ?? 0)} format={count} evicts={evicts} />
          <Quota
            used={Number(usage.storage_bytes)}
            quota={Number(quota?.storage_bytes ?? 0)}
            format={size}
            evicts={evicts}
          />
        </>
      ) : (
        <>
          <td class="muted">not counted</td>
          <td class="muted">not counted</td>
        </>
      )}
      {policy ? <td>{`${policy}, ${count(Number(usage.evicted_keys))} evicted`}</td> : <td class="muted">off</td>}
    </tr>
  );
}
