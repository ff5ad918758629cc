import { useEffect, useState } from "preact/hooks";
import { type Bytes, fromUrl, parse, show, toUrl } from "./bytes";
import { Icon } from "./icons";
import { Changes } from "./keys_changes";
import { Editor } from "./keys_editor";
import { KeyList, useList } from "./keys_list";
import { Empty } from "./parts";
import type { Session } from "./types";

export function KeysPage({ route, session }: { route: string[]; session: Session }) {
  const prefix = fromUrl(route.join("/"));
  const [typed, setTyped] = useState(show(prefix));
  /** The key in the editor; "" for a new one. */
  const [opened, setOpened] = useState<Bytes | null>(null);
  const [watching, setWatching] = useState(false);
  const [changed, setChanged] = useState(new Set<Bytes>());
  const list = useList(prefix, prefix !== "" || session.may_read_all);

  useEffect(() => setTyped(show(prefix)), [prefix]);
  const search = (event: Event) => {
    event.preventDefault();
    if (parse(typed) === prefix) list.rescan();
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
        <button type="button" aria-pressed={watching} onClick={() => setWatching(!watching)}>
          <Icon name="watch" />
          Watch
        </button>
        <button type="button" onClick={() => setOpened("")}>
          <Icon name="plus" />
          New key
        </button>
      </form>
      <div class="browser">
        <KeyList list={list} prefix={prefix} session={session} opened={opened} onOpen={setOpened} />
        <div class="stack">
          {opened !== null && (
            <Editor
              key={opened}
              name={opened}
              prefix={prefix}
              changed={changed}
              onOpen={setOpened}
              onChange={(key, entry) => list.update(new Map([[key, entry]]))}
            />
          )}
          {watching && <Changes key={prefix} prefix={prefix} list={list} onChanged={setChanged} />}
          {opened === null && !watching && (
            <div class="card placeholder">
              <Empty>Choose a key to read or change it.</Empty>
            </div>
          )}
        </div>
      </div>
    </>
  );
}
