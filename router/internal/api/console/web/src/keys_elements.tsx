import type { ComponentChildren } from "preact";
import { useEffect, useState } from "preact/hooks";
import { errorOf } from "./api";
import { type Bytes, bytesOfField, hex } from "./bytes";
import { plural } from "./format";
import { type Element, type Piece, pageSize, readElements } from "./keys_api";
import { expiryNote, Pager, Value } from "./keys_parts";
import type { Place } from "./keys_place";
import { Card, Empty, Notice, Table } from "./parts";

/** An entry of a stream can have many thousands. */
const maxEntryFields = 100;

const field = (e: Element) => <Value bytes={bytesOfField(e.field, e.field_base64)} />;
const value = (e: Element) => <Value bytes={bytesOfField(e.value, e.value_base64)} />;
const member = (e: Element) => <Value bytes={bytesOfField(e.member, e.member_base64)} />;

interface Kind {
  title: string;
  /** The cell of each column, by the column's name. */
  columns: Record<string, (element: Element, position: number) => ComponentChildren>;
}

const kinds: Record<string, Kind | undefined> = {
  hash: { title: "Fields", columns: { Field: field, Value: (e) => <FieldValue of={e} /> } },
  list: { title: "Elements", columns: { Index: (_, position) => position, Value: value } },
  set: { title: "Members", columns: { Member: member } },
  zset: { title: "Members", columns: { Score: (e) => e.score, Member: member } },
  stream: { title: "Entries", columns: { ID: (e) => e.id, Fields: (e) => <EntryFields of={e} /> } },
  bitmap: { title: "Bytes", columns: { Offset: (e) => e.offset, Hexadecimal: (e) => <Bits of={e} /> } },
};

function FieldValue({ of }: { of: Element }) {
  return (
    <>
      {value(of)}
      {of.expires && <small class="muted"> {expiryNote(of.expires)}</small>}
    </>
  );
}

function EntryFields({ of: { fields = [] } }: { of: Element }) {
  return (
    <>
      {fields.slice(0, maxEntryFields).map((pair, i) => (
        // biome-ignore lint/suspicious/noArrayIndexKey: an entry may repeat a field
        <div key={i}>
          <b>{field(pair)}</b> {value(pair)}
        </div>
      ))}
      {fields.length > maxEntryFields && (
        <small class="muted">and {plural(fields.length - maxEntryFields, "more field")}</small>
      )}
    </>
  );
}

/** The first element of a bitmap has no bytes, and gives the length. */
function Bits({ of }: { of: Element }) {
  const bytes = bytesOfField(of.value, of.value_base64);
  if (bytes === "") return <span class="muted">the end; bytes that are not listed are zero</span>;
  return <Value bytes={hex(bytes, "")} />;
}

interface Props {
  place: Place;
  name: Bytes;
  /** The page is read again when this changes. */
  version: string;
}

/** Shows a collection page by page. Pages go by position, so they continue while the key is being written. */
export function Elements({ place, name, version }: Props) {
  /** The position of this page, after those of the pages that have led to it. */
  const [trail, setTrail] = useState([0]);
  const [loaded, setLoaded] = useState<{ piece?: Piece | null; offset: number; error?: string }>({ offset: 0 });

  // biome-ignore lint/correctness/useExhaustiveDependencies: another version has other elements
  useEffect(() => {
    const offset = trail.at(-1) ?? 0;
    let current = true;
    readElements(place, name, offset).then(
      (piece) => current && setLoaded({ piece, offset }),
      (thrown) => current && setLoaded((before) => ({ ...before, error: errorOf(thrown).message })),
    );
    return () => {
      current = false;
    };
  }, [place, name, version, trail]);

  const { piece, offset, error } = loaded;
  if (piece === undefined && !error) return null;
  const kind = kinds[piece?.type ?? ""];
  const title = kind?.title ?? "Elements";
  const next = piece?.next_offset;
  const earlier = trail.filter((position) => position < offset);
  const back = earlier.length > 0 ? earlier : [Math.max(0, offset - pageSize)];
  const jump = (event: Event) => {
    event.preventDefault();
    setTrail([Number(new FormData(event.currentTarget as HTMLFormElement).get("position"))]);
  };
  const reload = (
    <button type="button" class="small" onClick={() => setTrail([...trail])}>
      Reload
    </button>
  );
  return (
    <Card title={title} aside={reload}>
      {error && <Notice tone="bad" text={error} />}
      {piece === null && <Empty>The key no longer exists.</Empty>}
      <Pager
        onPrevious={offset > 0 ? () => setTrail(back) : undefined}
        onNext={next === undefined ? undefined : () => setTrail([...earlier, offset, next])}
      >
        <form key={offset} onSubmit={jump}>
          <label>
            Position
            <input name="position" type="number" min={0} required defaultValue={String(offset)} />
          </label>
          <button type="submit">Go</button>
        </form>
      </Pager>
      {piece?.elements.length === 0 && <Empty>{offset > 0 ? "Nothing is at this position." : "It is empty."}</Empty>}
      {kind && piece && piece.elements.length > 0 && (
        <div class="elements" data-type={piece.type}>
          <Table key={offset} label={title} columns={Object.keys(kind.columns)}>
            {piece.elements.map((element, i) => (
              // biome-ignore lint/suspicious/noArrayIndexKey: a list may repeat a value
              <tr key={i}>
                {Object.entries(kind.columns).map(([column, cell]) => (
                  <td key={column}>{cell(element, offset + i)}</td>
                ))}
              </tr>
            ))}
          </Table>
        </div>
      )}
    </Card>
  );
}
