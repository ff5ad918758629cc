import { useCallback, useEffect, useRef, useState } from "preact/hooks";
import { ApiError, errorOf } from "./api";
import { type Bytes, bytesOf, parse, show, textOf } from "./bytes";
import { size } from "./format";
import { useTask } from "./hooks";
import { type Entry, type Expiry, read, remove, type Stored, write } from "./keys_api";
import { Elements } from "./keys_elements";
import { BackToList, expiryText, maxShownBytes } from "./keys_parts";
import type { Place } from "./keys_place";
import { Card, Dialog, Empty, Facts, Notice } from "./parts";

interface Props {
  place: Place;
  /** The key; "" for a new one. */
  name: Bytes;
  prefix: Bytes;
  /** The keys that a watch has just reported. */
  changed: Set<Bytes>;
  onOpen(key: Bytes | null): void;
  onChange(key: Bytes, entry: Entry | null): void;
}

export function Editor({ place, name, prefix, changed, onOpen, onChange }: Props) {
  const [loaded, setLoaded] = useState<{ record?: Stored | null; error?: string; savedAs?: string }>({});
  const edited = useRef(false);
  const reads = useRef(0); // only the latest counts
  const frame = useRef<HTMLDivElement>(null);
  const load = useCallback(() => {
    read(place, name).then(
      (record) => setLoaded(({ savedAs }) => ({ record, savedAs })),
      (thrown) => setLoaded({ error: errorOf(thrown).message }),
    );
  }, [place, name]);
  useEffect(() => {
    if (name === "") setLoaded({ record: null });
    else load();
    frame.current?.focus();
  }, [name, load]);

  // The editor follows a watch, unless that would replace what the user is working on.
  useEffect(() => {
    if (!changed.has(name)) return;
    const inUse = () => edited.current || frame.current?.querySelector("form")?.contains(document.activeElement);
    const mine = ++reads.current;
    read(place, name).then(
      (record) => mine === reads.current && !inUse() && setLoaded(({ savedAs }) => ({ record, savedAs })),
      () => {}, // the watch reports the trouble
    );
  }, [changed, place, name]);

  const { record, error, savedAs } = loaded;
  const reload = () => {
    edited.current = false;
    frame.current?.focus();
    load();
  };
  const onWritten = (key: Bytes, now: Stored | null) => {
    onChange(key, now && { key, version: now.version, expires: now.expires });
    edited.current = false;
    frame.current?.focus();
    if (now && key === name) setLoaded({ record: now, savedAs: now.version });
    else onOpen(now && key);
  };
  return (
    <div ref={frame} class="editor stack" tabIndex={-1}>
      <Card title={name === "" ? "New key" : "Key"} aside={<BackToList onClick={() => onOpen(null)} />}>
        {name !== "" && <p class="bytes name">{show(name)}</p>}
        {error && <Notice tone="bad" text={error} />}
        {record === null && name !== "" && <Notice tone="info" text="this key does not exist; saving creates it" />}
        {record !== undefined && (
          <Form
            key={record?.version}
            place={place}
            name={name}
            prefix={prefix}
            record={record}
            onWritten={onWritten}
            onReload={reload}
            onEdit={() => {
              edited.current = true;
            }}
          />
        )}
        {savedAs && savedAs === record?.version && <Notice tone="good" text={`saved as version ${savedAs}`} />}
      </Card>
      {record?.type && <Elements place={place} name={name} version={record.version} />}
    </div>
  );
}

/** A text field changes carriage returns and hides other controls, so a value with any of them is edited in base64. */
function editable(value: Bytes): { text: string; base64: boolean } {
  const text = textOf(value);
  if (text === null || /[^\P{Cc}\t\n]/u.test(text)) return { text: btoa(value), base64: true };
  return { text, base64: false };
}

function fromBase64(text: string): Bytes {
  try {
    return atob(text);
  } catch {
    throw new ApiError(400, "the value is not valid base64");
  }
}

interface FormProps {
  place: Place;
  name: Bytes;
  prefix: Bytes;
  record: Stored | null;
  onWritten(key: Bytes, now: Stored | null): void;
  onReload(): void;
  onEdit(): void;
}

function Form({ place, name, prefix, record, onWritten, onReload, onEdit }: FormProps) {
  const tooLarge = record !== null && record.value.length > maxShownBytes;
  const [value, setValue] = useState(() => editable(record && !tooLarge ? record.value : ""));
  const [newName, setNewName] = useState(show(prefix));
  const [expires, setExpires] = useState(record?.expires ? "keep" : "never");
  const [ttl, setTtl] = useState("1h");
  const [conflict, setConflict] = useState(false);
  const [deleting, setDeleting] = useState(false);
  const task = useTask();

  const save = (event: Event) => {
    event.preventDefault();
    if (record?.type) return;
    task.run(async () => {
      const key = name || parse(newName);
      const bytes = tooLarge ? record.value : value.base64 ? fromBase64(value.text) : bytesOf(value.text);
      const expiry: Expiry = expires === "keep" ? { keep_ttl: true } : expires === "after" ? { ttl } : {};
      const now = await write(place, key, bytes, record?.version ?? null, expiry);
      setConflict(now === null);
      if (now) onWritten(key, now);
    });
  };
  const confirmDelete = (doomed: Stored) => {
    setDeleting(false);
    task.run(async () => {
      if (await remove(place, doomed)) onWritten(doomed.key, null);
      else setConflict(true);
    });
  };

  return (
    <form onSubmit={save} onInput={onEdit}>
      {name === "" && (
        <label>
          Key
          <input
            class="bytes"
            required
            spellcheck={false}
            value={newName}
            onInput={(e) => setNewName(e.currentTarget.value)}
          />
        </label>
      )}
      {record && (
        <Facts
          facts={[
            ["Version", record.version],
            record.type ? ["Type", record.type] : ["Size", size(record.value.length)],
            ["Expires", expiryText(record.expires)],
          ]}
        />
      )}
      {record?.type ? null : tooLarge ? (
        <Empty>The value is too large to show. Use miructl kv get.</Empty>
      ) : (
        <label>
          {value.base64 ? "Value, in base64 because it is not plain text" : "Value"}
          <textarea
            class="bytes"
            rows={9}
            spellcheck={false}
            value={value.text}
            onInput={(e) => setValue({ ...value, text: e.currentTarget.value })}
          />
        </label>
      )}
      {!record?.type && (
        <div class="fields">
          <label>
            Expiry
            <select value={expires} onChange={(e) => setExpires(e.currentTarget.value)}>
              {record?.expires && <option value="keep">Keep as it is</option>}
              <option value="never">Never</option>
              <option value="after">After a time</option>
            </select>
          </label>
          {expires === "after" && (
            <label>
              Time, such as 90s or 1h30m
              <input required value={ttl} onInput={(e) => setTtl(e.currentTarget.value)} />
            </label>
          )}
        </div>
      )}
      {task.error && <Notice tone="bad" text={task.error} />}
      {conflict && (
        <Notice
          tone="warn"
          text={`nothing was written: ${record ? "the key has changed since you opened it" : "the key exists"}`}
        >
          {name !== "" && (
            <button type="button" class="small" onClick={onReload}>
              Discard my edit and reload
            </button>
          )}
        </Notice>
      )}
      <div class="buttons">
        {!record?.type && (
          <button type="submit" class="primary" disabled={task.busy}>
            Save
          </button>
        )}
        {record && (
          <button type="button" disabled={task.busy} onClick={() => setDeleting(true)}>
            Delete
          </button>
        )}
      </div>
      {deleting && record && (
        <Dialog title="Delete this key?" onClose={() => setDeleting(false)}>
          <p class="bytes name">{show(name)}</p>
          <div class="buttons">
            <button type="button" onClick={() => setDeleting(false)}>
              Close
            </button>
            <button type="button" class="danger" onClick={() => confirmDelete(record)}>
              Confirm
            </button>
          </div>
        </Dialog>
      )}
    </form>
  );
}
