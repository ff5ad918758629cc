import { useEffect, useState } from "preact/hooks";
import { type Bytes, show } from "./bytes";
import { clock, plural } from "./format";
import type { List } from "./keys_list";
import type { Place } from "./keys_place";
import { type Change, watch } from "./keys_watch";
import { Badge, Card, Empty, Notice, Table } from "./parts";

const shownChanges = 12;
/** Changes are drawn in batches, because a prefix can have thousands per second. */
const batchMs = 250;
/** A resumed watch repeats the changes of up to a second. So many are remembered, to drop them. */
const maxKnown = 10_000;
const tones = { put: "good", delete: "bad", expire: "warn" } as const;

interface Row extends Change {
  number: number;
  seenMs: number;
}

interface Props {
  place: Place;
  prefix: Bytes;
  list: List;
  /** Gets the keys of each batch. */
  onChanged(keys: Set<Bytes>): void;
}

/** Watches the prefix while it is shown, and keeps the list of keys current. */
export function Changes({ place, prefix, list: { rescan, update }, onChanged }: Props) {
  const [rows, setRows] = useState<Row[]>([]);
  const [ready, setReady] = useState(false);
  const [trouble, setTrouble] = useState("");

  useEffect(() => {
    const stop = new AbortController();
    let batch: Row[] = [];
    let seen = 0;
    const known = new Set<string>();
    const flush = () => {
      if (batch.length === 0) return;
      const newest = batch.slice(-shownChanges).reverse();
      setRows((older) => [...newest, ...older].slice(0, shownChanges));
      update(new Map(batch.map((change) => [change.key, change.kind === "put" ? change : null])));
      onChanged(new Set(batch.map((change) => change.key)));
      batch = [];
    };
    const timer = setInterval(flush, batchMs);
    const watcher = {
      ready: async () => {
        flush();
        await rescan();
        setReady(true);
      },
      changed: (change: Change) => {
        const id = `${change.kind} ${change.version} ${change.key}`;
        if (known.has(id)) return;
        if (known.size === maxKnown) known.clear();
        known.add(id);
        batch.push({ ...change, number: ++seen, seenMs: Date.now() });
      },
      trouble: setTrouble,
    };
    watch(place, prefix, watcher, stop.signal);
    return () => {
      stop.abort();
      clearInterval(timer);
    };
  }, [place, prefix, rescan, update, onChanged]);

  return (
    <Card title="Changes" aside={rows[0] && `${plural(rows[0].number, "change")}, newest first`}>
      {trouble && <Notice tone="warn" text={trouble} />}
      {rows.length === 0 && !trouble && <Empty>{ready ? "Waiting for changes." : "Starting the watch…"}</Empty>}
      {rows.length > 0 && (
        <Table wraps label="Changes" columns={["Seen", "Change", "Key", "Value"]}>
          {rows.map(({ number, seenMs, kind, key, preview, type, command }) => (
            <tr key={number}>
              <td class="muted">{clock(seenMs)}</td>
              <td>
                <Badge tone={tones[kind]}>{kind}</Badge>
              </td>
              <td class="cut bytes">{show(key)}</td>
              <td class="cut bytes">
                {type && <span class="muted">{command ? `${type}: ${command}` : type}</span>}
                {!type && (preview === null ? <span class="muted">already replaced</span> : show(preview))}
              </td>
            </tr>
          ))}
        </Table>
      )}
    </Card>
  );
}
