import { useEffect, useMemo, useRef, useState } from "preact/hooks";
import { type Bytes, parse, show } from "./bytes";
import { Icon } from "./icons";
import { Changes } from "./keys_changes";
import { Editor } from "./keys_editor";
import { EtcdKey } from "./keys_etcd";
import { KeyList, useList } from "./keys_list";
import { etcd, type Located, linkTo, locate, type Place } from "./keys_place";
import { Empty, Notice } from "./parts";
import { usePoll } from "./poll";
import type { Keyspace, Session } from "./types";

const databases = Array.from({ length: 16 }, (_, number) => String(number));

export function KeysPage({ route, session }: { route: string[]; session: Session }) {
  const asked = locate(route, session.has_keyspaces);
  const { keyspace, namespaces, error } = useKeyspace(asked);
  const namespace = keyspace?.namespace ?? asked.namespace;
  const chosen = namespaces.find(({ name }) => name === namespace);
  const at = { namespace, database: asked.database || (chosen?.etcd ? etcd : "0"), key: asked.key };
  return (
    <>
      {session.has_keyspaces && namespaces.length > 0 && <Chooser at={at} namespaces={namespaces} />}
      {error && !keyspace && <Notice tone="bad" text={error.message} />}
      {keyspace && !chosen && <Notice tone="warn" text="this namespace does not exist, or you may not read it" />}
      {keyspace && chosen && <Keys key={`${namespace} ${at.database}`} at={at} keyspace={keyspace} />}
    </>
  );
}

/** While another database is being asked for, the namespaces stay, so that their field keeps the focus. */
function useKeyspace(asked: Place) {
  const database = asked.database === etcd ? "0" : asked.database || "0";
  const query = new URLSearchParams({ namespace: asked.namespace, database });
  const { data, error } = usePoll<Keyspace>(`keyspace?${query}`, 10_000);
  const last = useRef<{ data?: Keyspace; database?: string }>({});
  if (data) last.current = { data, database };
  // The first search of a tenant adds the name of its own namespace to the address.
  const same = !error && last.current.data?.namespace === asked.namespace && last.current.database === database;
  return { keyspace: same ? last.current.data : data, namespaces: last.current.data?.namespaces ?? [], error };
}

function Chooser({ at, namespaces }: { at: Located; namespaces: Keyspace["namespaces"] }) {
  const go = (namespace: string, database: string) => {
    location.hash = linkTo({ namespace, database }, at.key);
  };
  const chosen = namespaces.find(({ name }) => name === at.namespace);
  return (
    <div class="fields chooser">
      <label>
        Namespace
        <select value={at.namespace} onChange={(e) => go(e.currentTarget.value, "")}>
          {namespaces.map(({ name }) => (
            <option key={name} value={name}>
              {name || "(root)"}
            </option>
          ))}
        </select>
      </label>
      <label>
        Database
        <select value={at.database} onChange={(e) => go(at.namespace, e.currentTarget.value)}>
          {(chosen?.etcd ? [etcd, ...databases] : databases).map((database) => (
            <option key={database} value={database}>
              {database}
            </option>
          ))}
        </select>
      </label>
    </div>
  );
}

function Keys({ at: { namespace, database, key: prefix }, keyspace }: { at: Located; keyspace: Keyspace }) {
  const place = useMemo(() => ({ namespace, database }), [namespace, database]);
  const isEtcd = database === etcd;
  const [typed, setTyped] = useState(show(prefix));
  /** The key in the editor; "" for a new one. */
  const [opened, setOpened] = useState<Bytes | null>(null);
  const [watching, setWatching] = useState(false);
  const [changed, setChanged] = useState(new Set<Bytes>());
  const list = useList(place, prefix, prefix !== "" || keyspace.may_read_all);

  // The first run is left out, because it would come after the user may have begun to type.
  const shown = useRef(prefix);
  useEffect(() => {
    if (shown.current !== prefix) setTyped(show(prefix));
    shown.current = prefix;
  }, [prefix]);
  const search = (event: Event) => {
    event.preventDefault();
    if (parse(typed) === prefix) list.turnTo([]);
    location.hash = linkTo(place, parse(typed));
  };

  return (
    <>
      <form class="toolbar finder" onSubmit={search}>
        <input
          class="bytes"
          aria-label="Prefix"
          placeholder="Prefix or key, such as user:"
          autocapitalize="none"
          spellcheck={false}
          value={typed}
          onInput={(e) => setTyped(e.currentTarget.value)}
        />
        <button type="submit" class="primary">
          <Icon name="search" />
          Find
        </button>
        {!isEtcd && (
          <>
            <button type="button" aria-pressed={watching} onClick={() => setWatching(!watching)}>
              <Icon name="watch" />
              Watch
            </button>
            <button type="button" onClick={() => setOpened("")}>
              <Icon name="plus" />
              New key
            </button>
          </>
        )}
      </form>
      <div class="browser">
        <KeyList list={list} place={place} prefix={prefix} keyspace={keyspace} opened={opened} onOpen={setOpened} />
        <div class="stack">
          {opened !== null && isEtcd && (
            <EtcdKey key={opened} place={place} name={opened} onClose={() => setOpened(null)} />
          )}
          {opened !== null && !isEtcd && (
            <Editor
              key={opened}
              place={place}
              name={opened}
              prefix={prefix}
              changed={changed}
              onOpen={setOpened}
              onChange={(key, entry) => list.update(new Map([[key, entry]]))}
            />
          )}
          {watching && <Changes key={prefix} place={place} prefix={prefix} list={list} onChanged={setChanged} />}
          {opened === null && !watching && (
            <div class="card placeholder">
              <Empty>{isEtcd ? "Choose a key to read it." : "Choose a key to read or change it."}</Empty>
            </div>
          )}
        </div>
      </div>
    </>
  );
}
