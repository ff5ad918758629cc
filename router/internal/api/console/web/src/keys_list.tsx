import { useCallback, useEffect, useRef, useState } from "preact/hooks";
import { errorOf } from "./api";
import { type Bytes, show } from "./bytes";
import { plural } from "./format";
import { type Entry, type Page, scan } from "./keys_api";
import { expiryNote, Pager } from "./keys_parts";
import { describe, linkTo, type Place } from "./keys_place";
import { Card, Empty, Notice } from "./parts";
import type { Keyspace } from "./types";

/** Bounds a page that a watch makes grow. The keys beyond it go to the next page. */
const maxEntries = 1000;
const maxSuggestions = 8;

interface Listed extends Page {
  /** The last key of each earlier page. */
  trail: Bytes[];
}

export interface List {
  page?: Listed;
  error?: string;
  /** Shows the page that follows a trail of earlier ones. */
  turnTo(trail: Bytes[]): Promise<void>;
  rescan(): Promise<void>;
  /** Shows changes without another scan. Null means that the key is gone. */
  update(changes: Map<Bytes, Entry | null>): void;
}

/** Without mayScan it asks nothing, because a refusal would be a line in the audit log. */
export function useList(place: Place, prefix: Bytes, mayScan: boolean): List {
  const [found, setFound] = useState<{ prefix?: Bytes; page?: Listed; error?: string }>({});
  const latest = useRef({ trail: [] as Bytes[] }); // only this scan counts

  const turnTo = useCallback(
    async (trail: Bytes[]) => {
      const mine = { trail };
      latest.current = mine;
      if (!mayScan) return setFound({});
      const result = await scan(place, prefix, trail.at(-1)).then(
        (page) => ({ page: { ...page, trail } }),
        (thrown) => ({ error: errorOf(thrown).message }),
      );
      if (mine === latest.current) setFound({ prefix, ...result });
    },
    [place, prefix, mayScan],
  );
  useEffect(() => void turnTo([]), [turnTo]);

  const rescan = useCallback(() => turnTo(latest.current.trail), [turnTo]);
  const update = useCallback(
    (changes: Map<Bytes, Entry | null>) =>
      setFound((now) =>
        now.page && now.prefix === prefix ? { prefix, page: changed(now.page, prefix, changes) } : now,
      ),
    [prefix],
  );
  return { ...(found.prefix === prefix ? found : {}), turnTo, rescan, update };
}

function changed({ entries, until, trail }: Listed, prefix: Bytes, changes: Map<Bytes, Entry | null>): Listed {
  const after = trail.at(-1) ?? "";
  const now = entries.filter(({ key }) => !changes.has(key));
  for (const [key, entry] of changes) {
    if (entry && key.startsWith(prefix) && key > after && (until === undefined || key <= until)) now.push(entry);
  }
  now.sort((a, b) => (a.key < b.key ? -1 : 1));
  return {
    entries: now.slice(0, maxEntries),
    until: now.length > maxEntries ? now[maxEntries - 1]?.key : until,
    trail,
  };
}

interface Props {
  list: List;
  place: Place;
  prefix: Bytes;
  keyspace: Keyspace;
  opened: Bytes | null;
  onOpen(key: Bytes): void;
}

export function KeyList({ list: { page, error, turnTo }, place, prefix, keyspace, opened, onOpen }: Props) {
  const { entries = [], trail = [], until } = page ?? {};
  const whole = trail.length === 0 && until === undefined;
  return (
    <Card title="Keys" aside={page && (whole ? plural(entries.length, "key") : `page ${trail.length + 1}`)}>
      {error && <Notice tone="bad" text={error} />}
      {error && prefix && (
        <button type="button" onClick={() => onOpen(prefix)}>
          Open exactly this key
        </button>
      )}
      {!keyspace.may_read_all && (error || prefix === "") && (
        <Readable place={place} keyspace={keyspace} onOpen={onOpen} />
      )}
      {page && whole && entries.length === 0 && <NoKeys place={place} prefix={prefix} keyspace={keyspace} />}
      <ul key={trail.length} class="entries">
        {entries.map(({ key, expires, type }) => (
          <li key={key}>
            <button type="button" aria-current={key === opened} onClick={() => onOpen(key)}>
              <span class="bytes">{show(key)}</span>
              {type && <small>{type}</small>}
              {expires && <small>{expiryNote(expires)}</small>}
            </button>
          </li>
        ))}
      </ul>
      <Pager
        onPrevious={trail.length > 0 ? () => turnTo(trail.slice(0, -1)) : undefined}
        onNext={until === undefined ? undefined : () => turnTo([...trail, until])}
      />
    </Card>
  );
}

/** The usual cause is that the keys are in another namespace. */
function NoKeys({ place, prefix, keyspace }: Pick<Props, "place" | "prefix" | "keyspace">) {
  const others = keyspace.namespaces.filter(({ name }) => name !== place.namespace);
  return (
    <>
      <Empty>
        No key {prefix ? "has this prefix" : "is"} in {describe(place)}.
      </Empty>
      {others.length > 0 && others.length <= maxSuggestions && (
        <div class="buttons elsewhere">
          {others.map(({ name }) => (
            <a key={name} class="button small" href={linkTo({ namespace: name, database: "" }, prefix)}>
              Look in {name || "the root"}
            </a>
          ))}
        </div>
      )}
    </>
  );
}

/** Offers the prefixes and keys of a user who may not read all keys. */
function Readable({ place, keyspace: { readable = [] }, onOpen }: Pick<Props, "place" | "keyspace" | "onOpen">) {
  if (readable.length === 0) return <Empty>You may not read any key here. An administrator can grant that.</Empty>;
  const choose = (bytes: Bytes, exact: boolean) => {
    if (exact) onOpen(bytes);
    else location.hash = linkTo(place, bytes);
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
