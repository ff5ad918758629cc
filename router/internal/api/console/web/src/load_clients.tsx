import { useState } from "preact/hooks";
import { ApiError, post } from "./api";
import { bytesOf, show } from "./bytes";
import { count, duration, size } from "./format";
import { useTask } from "./hooks";
import type { Client, Clients } from "./load_types";
import { Card, Dialog, Notice, Table } from "./parts";
import { usePoll } from "./poll";
import type { Session } from "./types";

export function Connections({ session }: { session: Session }) {
  const { data, error } = usePoll<Clients>("clients", 3000);
  const [ending, setEnding] = useState<Client | null>(null);
  const columns = ["Client", "Protocol", "User", "Router", ">Idle", ">Received", ">Sent"];
  return (
    <Card title="Connections" aside={data && `${count(data.clients.length)} of ${count(data.total)}, by bytes`}>
      {error && <Notice tone="bad" text={error.message} />}
      <Table wraps label="Connections" columns={session.no_actions ? columns : [...columns, ">Action"]}>
        {data?.clients.map((client) => (
          <tr key={`${client.router} ${client.protocol} ${client.addr}`}>
            <td class="cut">
              {client.addr} <span class="muted bytes">{show(bytesOf(client.name))}</span>
            </td>
            <td>{client.protocol}</td>
            <td>{client.user}</td>
            <td>{client.router}</td>
            <td class="number">{duration(Number(client.idle_ms))}</td>
            <td class="number">{size(Number(client.received_bytes))}</td>
            <td class="number">{size(Number(client.sent_bytes))}</td>
            {!session.no_actions && (
              <td class="number">
                <button type="button" class="small" onClick={() => setEnding(client)}>
                  Disconnect
                </button>
              </td>
            )}
          </tr>
        ))}
      </Table>
      {ending && <Disconnect client={ending} onClose={() => setEnding(null)} />}
    </Card>
  );
}

function Disconnect({ client: { router, protocol, addr }, onClose }: { client: Client; onClose(): void }) {
  const task = useTask();
  const confirm = () =>
    task.run(async () => {
      const { killed } = await post<{ killed: number }>("clients/kill", { router, protocol, addr });
      if (killed === 0)
        throw new ApiError(404, "the connection has ended already, is this page's own, or its router does not respond");
      onClose();
    });
  return (
    <Dialog title={`Disconnect ${addr}`} onClose={onClose}>
      <p>The client does not learn the outcome of its requests in flight. It can connect again.</p>
      {task.error && <Notice tone="bad" text={task.error} />}
      <div class="buttons">
        <button type="button" onClick={onClose}>
          Close
        </button>
        <button type="button" class="danger" disabled={task.busy} onClick={confirm}>
          Confirm
        </button>
      </div>
    </Dialog>
  );
}
