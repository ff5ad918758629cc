import { useEffect, useRef, useState } from "preact/hooks";
import { ApiError, post } from "./api";
import { bytesOf, show } from "./bytes";
import { count, duration, rate, size } from "./format";
import { useTask } from "./hooks";
import { KeyLink, requests, work } from "./load_keys";
import type { Client, ClientFilter, Clients } from "./load_types";
import { Card, Dialog, Empty, Notice, Table } from "./parts";
import { usePoll } from "./poll";
import type { Session } from "./types";

interface Props {
  session: Session;
  filter: ClientFilter;
  onFilter(filter: ClientFilter): void;
}

export function Connections({ session, filter, onFilter }: Props) {
  const { data, error } = usePoll<Clients>(`clients?filter=${encodeURIComponent(JSON.stringify(filter))}`, 3000);
  const [ending, setEnding] = useState<Client | null>(null);
  const columns = ["Client", "Protocol", "User", "Router", ">Work/s", ">Requests/s", ">Idle", ">Received", ">Sent"];
  return (
    <Card title="Connections" aside={data && `${count(data.clients.length)} of ${count(data.total)}, by current work`}>
      <Filter session={session} filter={filter} onFilter={onFilter} />
      {error && <Notice tone="bad" text={error.message} />}
      {data?.coverage?.missing.map(({ addr, why }) => (
        <Notice key={addr} tone="warn" text={`the list lacks router ${addr}: ${why}`} />
      ))}
      <Table wraps label="Connections" columns={session.no_actions ? columns : [...columns, ">Action"]}>
        {data?.clients.map((client) => (
          <tr key={`${client.router} ${client.protocol} ${client.addr}`}>
            <td class="cut">
              {client.addr} <span class="muted bytes">{show(bytesOf(client.name))}</span>
            </td>
            <td>{client.protocol}</td>
            <td>{client.user}</td>
            <td>{client.router}</td>
            <td class="number">{client.traffic ? rate(work(client.traffic)) : "unknown"}</td>
            <td class="number">{client.traffic ? rate(requests(client.traffic)) : "unknown"}</td>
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
      {data?.total === 0 && <Empty>No open connection matches.</Empty>}
      {ending && <Disconnect client={ending} onClose={() => setEnding(null)} />}
    </Card>
  );
}

const fields = { name: "Name", addr: "Address", user: "User", protocol: "Protocol", router: "Router" };

function Filter({ session, filter, onFilter }: Props) {
  const [field, setField] = useState("name");
  const [typed, setTyped] = useState("");
  const form = useRef<HTMLFormElement>(null);
  const { key } = filter;
  // A key is chosen far above, and replaces the whole filter.
  useEffect(() => {
    if (!key) return;
    setTyped("");
    form.current?.querySelector("input")?.focus({ preventScroll: true });
    form.current?.scrollIntoView({ block: "center" });
  }, [key]);
  const apply = (e: Event) => {
    e.preventDefault();
    onFilter({ key, [field]: typed.trim() || undefined });
  };
  const clear = () => {
    setTyped("");
    onFilter({});
  };
  return (
    <form ref={form} class="toolbar" onSubmit={apply}>
      <select aria-label="Filter by" value={field} onChange={(e) => setField(e.currentTarget.value)}>
        {Object.entries(fields).map(([value, label]) => (
          <option key={value} value={value}>
            {label}
          </option>
        ))}
      </select>
      <input
        aria-label="Exact value"
        placeholder="Exact value"
        autocapitalize="none"
        spellcheck={false}
        value={typed}
        onInput={(e) => setTyped(e.currentTarget.value)}
      />
      <button type="submit">Filter</button>
      {Object.values(filter).some(Boolean) && (
        <button type="button" onClick={clear}>
          Show all
        </button>
      )}
      {key && (
        <span>
          Only the work on <KeyLink of={key} session={session} />
        </span>
      )}
    </form>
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
