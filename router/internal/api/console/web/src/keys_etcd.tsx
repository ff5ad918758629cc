import { useEffect, useRef, useState } from "preact/hooks";
import { errorOf } from "./api";
import { type Bytes, show } from "./bytes";
import { size } from "./format";
import { type EtcdRecord, readEtcd } from "./keys_api";
import { BackToList, expiryText, Value } from "./keys_parts";
import type { Place } from "./keys_place";
import { Card, Facts, Notice } from "./parts";

/** Shows one key of an etcd. Only etcd's API may change it. */
export function EtcdKey({ place, name, onClose }: { place: Place; name: Bytes; onClose(): void }) {
  const [{ record, error }, setLoaded] = useState<{ record?: EtcdRecord | null; error?: string }>({});
  const frame = useRef<HTMLDivElement>(null);
  useEffect(() => {
    readEtcd(place, name).then(
      (record) => setLoaded({ record }),
      (thrown) => setLoaded({ error: errorOf(thrown).message }),
    );
    frame.current?.focus();
  }, [place, name]);
  return (
    <div ref={frame} class="editor" tabIndex={-1}>
      <Card title="Key" aside={<BackToList onClick={onClose} />}>
        <p class="bytes name">{show(name)}</p>
        {error && <Notice tone="bad" text={error} />}
        {record === null && <Notice tone="info" text="this key does not exist" />}
        {record && (
          <>
            <Facts
              facts={[
                ["Created at revision", record.create_revision],
                ["Changed at revision", record.mod_revision],
                ["Version", record.version],
                ["Size", size(record.value.length)],
                ["Lease", record.lease ?? "none"],
                ["Expires", expiryText(record.expires)],
              ]}
            />
            <p class="stored">
              <Value whole bytes={record.value} />
            </p>
            <p class="muted">To change this key, use etcd's API.</p>
          </>
        )}
      </Card>
    </div>
  );
}
