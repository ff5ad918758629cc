import { count, duration } from "./format";
import type { NamespaceStatus } from "./load_types";
import { Badge, Card, Table } from "./parts";

/** Shows nothing if none of the namespaces is an etcd. */
export function Etcds({ namespaces }: { namespaces: NamespaceStatus[] }) {
  const etcds = namespaces.filter(({ namespace }) => namespace.etcd && !namespace.removing);
  if (etcds.length === 0) return null;
  return (
    <Card title="etcds" aside="read every 10 seconds">
      <Table
        wraps
        label="etcds"
        columns={["Namespace", ">Revision", ">Compacted at", ">History", ">Leases", ">Watches", ">Jumps"]}
      >
        {etcds.map((status) => (
          <Row key={status.namespace.id} status={status} />
        ))}
      </Table>
    </Card>
  );
}

function Row({ status: { namespace, usage } }: { status: NamespaceStatus }) {
  const state = usage.etcd;
  if (!state || state.head_lost) {
    return (
      <tr>
        <td>{namespace.name}</td>
        <td colSpan={6} class="muted">
          {state ? <Badge tone="bad">damaged: restore it from a backup</Badge> : "not read yet"}
        </td>
      </tr>
    );
  }
  // Revisions stay strings, because they can exceed what a number holds exactly.
  return (
    <tr>
      <td>{namespace.name}</td>
      <td class="number">{state.revision}</td>
      <td class="number">{state.compacted_revision === "-1" ? "never" : state.compacted_revision}</td>
      <td class="number">{duration(Number(state.history_ms))}</td>
      <td class="number">{count(Number(state.leases))}</td>
      <td class="number">{count(usage.etcd_watches)}</td>
      <td class="number">{state.jumps}</td>
    </tr>
  );
}
