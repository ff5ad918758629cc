import { useEffect, useState } from "preact/hooks";
import { errorOf } from "./api";
import { type Bytes, fromUrl, parse, show, toUrl } from "./bytes";
import { plural } from "./format";
import { useTask } from "./hooks";
import { Icon } from "./icons";
import { type Entry, type Page, scan } from "./keys_api";
import { Editor, expiryText } from "./keys_editor";
import { Card, Empty, Notice } from "./parts";

/** Bounds the list. A longer prefix finds the keys beyond it. */
const maxEntries = 1000;

export function KeysPage({ route }: { route: string[] }) {
  const prefix = fromUrl(route.join("/"));
  const [typed, setTyped] = useState(show(prefix));
  const [searches, setSearches] = useState(0);
  /** The key in the editor; "" for a new one. */
  const [opened, setOpened] = useState<Bytes | null>(null);
  const list = useList(prefix, searches);

  useEffect(() => setTyped(show(prefix)), [prefix]);
  const search = (event: Event) => {
    event.preventDefault();
    if (parse(typed) === prefix) setSearches(searches + 1);
    location.hash = `#/keys/${toUrl(parse(typed))}`;
  };

  return (
    <>
      <form class="toolbar finder" onSubmit={search}>
        <input
          class="bytes"
          aria-label="Prefix"
          placeholder="Prefix or key, such as user/"
          autocapitalize="none"
          spellcheck={false}
          value={typed}
          onInput={(e) => setTyped(e.currentTarget.value)}
        />
        <button type="submit" class="primary">
          <Icon name="search" />
          Find
        </button>
        <button type="button" onClick={() => setOpened("")}>
          <Icon name="plus" />
          New key
        </button>
      </form>
      <div class="browser">
        <KeyList list={list} prefix={prefix} opened={opened} onOpen={setOpened} />
        <div class="stack">
          {opened === null ? (
            <div class="card placeholder">
              <Empty>Choose a key to read or change it.</Empty>
            </div>
          ) : (
            <Editor key={opened} name={opened} prefix={prefix} onOpen={setOpened} onChange={list.update} />
          )}
        </div>
      </div>
    </>
  );
}

interface List {
  page?: Page;
  error?: string;
  more(): Promise<void>;
  /** Shows a change of a key without another scan. Null means that it is gone. */
  update(key: Bytes, entry: Entry | null): void;
}

function useList(prefix: Bytes, searches: number): List {
  const [found, setFound] = useState<{ prefix?: Bytes; page?: Page; error?: string }>({});
  // biome-ignore lint/correctness/useExhaustiveDependencies: each search scans again
  useEffect(() => {
    let wanted = true;
    scan(prefix).then(
      (page) => wanted && setFound({ prefix, page }),
      (thrown) => wanted && setFound({ prefix, error: errorOf(thrown).message }),
    );
    return () => {
      wanted = false;
    };
  }, [prefix, searches]);

  const change = (edit: (page: Page) => Page) =>
    setFound((now) => (now.page && now.prefix === prefix ? { prefix, page: edit(now.page) } : now));
  return {
    ...(found.prefix === prefix ? found : {}),
    more: async () => {
      const { entries, next } = await scan(prefix, found.page?.next);
      change((page) => ({ entries: [...page.entries, ...entries], next }));
    },
    update: (key, entry) =>
      change(({ entries, next }) => {
        const others = entries.filter((e) => e.key !== key);
        const onLaterPage = next !== undefined && key > (entries.at(-1)?.key ?? "");
        if (!entry || !key.startsWith(prefix) || onLaterPage) return { entries: others, next };
        const sorted = [...others, entry].sort((a, b) => (a.key < b.key ? -1 : 1));
        return { entries: sorted.slice(0, maxEntries), next };
      }),
  };
}

interface KeyListProps {
  list: List;
  prefix: Bytes;
  opened: Bytes | null;
  onOpen(key: Bytes): void;
}

function KeyList({ list: { page, error, more }, prefix, opened, onOpen }: KeyListProps) {
  const task = useTask();
  const full = page !== undefined && page.entries.length >= maxEntries;
  return (
    <Card title="Keys" aside={page && `${page.next || full ? "the first " : ""}${plural(page.entries.length, "key")}`}>
      {error && <Notice tone="bad" text={error} />}
      {error && prefix && (
        <button type="button" onClick={() => onOpen(prefix)}>
          Open exactly this key
        </button>
      )}
      {page?.entries.length === 0 && <Empty>{prefix ? "No key has this prefix." : "The cluster has no keys."}</Empty>}
      <ul class="entries">
        {page?.entries.map(({ key, expires }) => (
          <li key={key}>
            <button type="button" aria-current={key === opened} onClick={() => onOpen(key)}>
              <span class="bytes">{show(key)}</span>
              {expires && <small>{expiryText(expires)}</small>}
            </button>
          </li>
        ))}
      </ul>
      {task.error && <Notice tone="bad" text={task.error} />}
      {full && <p class="muted">Give a longer prefix to see further keys.</p>}
      {page?.next && !full && (
        <button type="button" disabled={task.busy} onClick={() => task.run(more)}>
          Show more
        </button>
      )}
    </Card>
  );
}
