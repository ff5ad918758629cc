import { useCallback, useEffect, useRef, useState } from "preact/hooks";
import { errorOf } from "./api";
import { type Bytes, show, toUrl } from "./bytes";
import { plural } from "./format";
import { useTask } from "./hooks";
import { type Entry, type Page, scan } from "./keys_api";
import { expiryText } from "./keys_editor";
import { Card, Empty, Notice } from "./parts";
import type { Session } from "./types";

/** Bounds the list. A longer prefix finds the keys beyond it. */
const maxEntries = 1000;

interface Listed extends Page {
  /** Keys were dropped at the bound, so the scan cannot continue. */
  cut?: boolean;
}

export interface List {
  page?: Listed;
  error?: string;
  rescan(): Promise<void>;
  more(): Promise<void>;
  /** Shows changes without another scan. Null means that the key is gone. */
  update(changes: Map<Bytes, Entry | null>): void;
}

/** Without mayScan it asks nothing, because a refusal would be a line in the audit log. */
export function useList(prefix: Bytes, mayScan: boolean): List {
  const [found, setFound] = useState<{ prefix?: Bytes; page?: Listed; error?: string }>({});
  const scans = useRef(0); // only the latest counts

  const rescan = useCallback(async () => {
    const mine = ++scans.current;
    if (!mayScan) return setFound({});
    const result = await scan(prefix).then(
      (page) => ({ page }),
      (thrown) => ({ error: errorOf(thrown).message }),
    );
    if (mine === scans.current) setFound({ prefix, ...result });
  }, [prefix, mayScan]);
  useEffect(() => void rescan(), [rescan]);

  const edit = useCallback(
    (change: (page: Listed) => Listed) =>
      setFound((now) => (now.page && now.prefix === prefix ? { prefix, page: bounded(change(now.page)) } : now)),
    [prefix],
  );
  const update = useCallback(
    (changes: Map<Bytes, Entry | null>) => edit((page) => changed(page, prefix, changes)),
    [edit, prefix],
  );
  const more = async () => {
    const { entries, next } = await scan(prefix, found.page?.next);
    edit((page) => changed({ entries: page.entries }, prefix, new Map(entries.map((e) => [e.key, e])), next));
  };
  return { ...(found.prefix === prefix ? found : {}), rescan, more, update };
}

function changed(page: Listed, prefix: Bytes, changes: Map<Bytes, Entry | null>, next = page.next): Listed {
  const last = page.next || page.cut ? page.entries.at(-1)?.key : undefined;
  const entries = page.entries.filter(({ key }) => !changes.has(key));
  for (const [key, entry] of changes) {
    if (entry && key.startsWith(prefix) && (last === undefined || key <= last)) entries.push(entry);
  }
  return { entries: entries.sort((a, b) => (a.key < b.key ? -1 : 1)), next, cut: page.cut };
}

function bounded(page: Listed): Listed {
  const over = page.entries.length > maxEntries || (page.entries.length === maxEntries && page.next);
  return over ? { entries: page.entries.slice(0, maxEntries), cut: true } : page;
}

interface Props {
  list: List;
  prefix: Bytes;
  session: Session;
  opened: Bytes | null;
  onOpen(key: Bytes): void;
}

export function KeyList({ list: { page, error, more }, prefix, session, opened, onOpen }: Props) {
  const task = useTask();
  return (
    <Card
      title="Keys"
      aside={page && `${page.next || page.cut ? "the first " : ""}${plural(page.entries.length, "key")}`}
    >
      {error && <Notice tone="bad" text={error} />}
      {error && prefix && (
        <button type="button" onClick={() => onOpen(prefix)}>
          Open exactly this key
        </button>
      )}
      {!session.may_read_all && (error || prefix === "") && <Readable session={session} onOpen={onOpen} />}
      {page?.entries.length === 0 && <Empty>{prefix ? "No key has this prefix." : "The cluster has no keys."}</Empty>}
      <ul class="entries">
        {page?.entries.map(({ key, expires, type }) => (
          <li key={key}>
            <button type="button" aria-current={key === opened} onClick={() => onOpen(key)}>
              <span class="bytes">{show(key)}</span>
              {type && <small>{type}</small>}
              {expires && <small>{expiryText(expires)}</small>}
            </button>
          </li>
        ))}
      </ul>
      {task.error && <Notice tone="bad" text={task.error} />}
      {page?.cut && <p class="muted">Give a longer prefix to see further keys.</p>}
      {page?.next && (
        <button type="button" disabled={task.busy} onClick={() => task.run(more)}>
          Show more
        </button>
      )}
    </Card>
  );
}

/** Offers the prefixes and keys of a user who may not read all keys. */
function Readable({ session: { readable = [] }, onOpen }: Pick<Props, "session" | "onOpen">) {
  if (readable.length === 0) return <Empty>You may not read any key. An administrator can grant that.</Empty>;
  const choose = (bytes: Bytes, exact: boolean) => {
    if (exact) onOpen(bytes);
    else location.hash = `#/keys/${toUrl(bytes)}`;
  };
  return (
    <>
      <p class="muted">You may read these:</p>
      <ul class="entries">
        {readable.map(({ prefix, exact }) => (
          <li key={`${prefix} ${exact}`}>
            <button type="button" onClick={() => choose(atob(prefix), exact)}>
              <span class="bytes">{show(atob(prefix))}</span>
              <small>{exact ? "key" : "prefix"}</small>
            </button>
          </li>
        ))}
      </ul>
    </>
  );
}
