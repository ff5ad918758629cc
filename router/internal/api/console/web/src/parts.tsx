// Small parts that all pages use.
import type { ComponentChildren } from "preact";
import { useId, useLayoutEffect, useRef } from "preact/hooks";
import { capital } from "./format";
import { Icon } from "./icons";

export type Tone = "good" | "info" | "warn" | "bad";

interface Parent {
  children?: ComponentChildren;
}

export function Card({ title, aside, children }: Parent & { title: string; aside?: ComponentChildren }) {
  const id = useId();
  return (
    <section class="card" aria-labelledby={id}>
      <header>
        <h2 id={id}>{title}</h2>
        {aside && <div class="aside">{aside}</div>}
      </header>
      {children}
    </section>
  );
}

export function Badge({ tone, children }: Parent & { tone: Tone }) {
  return <span class={`badge ${tone}`}>{children}</span>;
}

/** A bar for a number that is also written next to it. */
export function Meter({ fraction, tone = "info" }: { fraction: number; tone?: Tone }) {
  return (
    <span class={`meter ${tone}`} aria-hidden="true">
      <span style={{ width: `${Math.min(1, fraction || 0) * 100}%` }} />
    </span>
  );
}

/** A message of the cluster as a sentence. Commands in backquotes become code. */
export function Sentence({ text }: { text: string }) {
  const unbroken = text.replace(/(\d) (s|min|h|[KMGT]iB)\b/g, "$1\u00a0$2");
  const parts = (capital(unbroken) + (/[.?!:]$/.test(text) ? "" : ".")).split("`");
  // biome-ignore lint/suspicious/noArrayIndexKey: the parts have no other identity
  return <>{parts.map((part, i) => (i % 2 === 1 ? <code key={i}>{part}</code> : part))}</>;
}

export function Notice({ tone, text, children }: Parent & { tone: Tone; text: string }) {
  return (
    <div class={`notice ${tone}`} role={tone === "bad" ? "alert" : "status"}>
      <Icon name={tone} />
      <p>
        <Sentence text={text} />
      </p>
      {children}
    </div>
  );
}

export function Empty({ children }: Parent) {
  return <p class="empty">{children}</p>;
}

export function Facts({ facts }: { facts: [string, ComponentChildren][] }) {
  return (
    <dl class="facts">
      {facts.map(([name, value]) => (
        <div key={name}>
          <dt>{name}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  );
}

interface TableProps extends Parent {
  label: string;
  /** A column whose name starts with ">" is aligned right. */
  columns: string[];
  /** It is too wide for a phone, where its rows wrap and each cell names its column. */
  wraps?: boolean;
}

export function Table({ label, columns, wraps, children }: TableProps) {
  const body = useRef<HTMLTableSectionElement>(null);
  useLayoutEffect(() => {
    for (const cell of (wraps && body.current?.querySelectorAll("td")) || []) {
      cell.dataset.column = columns[cell.cellIndex]?.replace(/^>/, "");
    }
  });
  return (
    // biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard must be able to scroll it
    <div class={wraps ? "table wraps" : "table"} tabIndex={0}>
      <table aria-label={label}>
        <thead>
          <tr>
            {columns.map((name) => (
              <th key={name} scope="col" class={name.startsWith(">") ? "number" : undefined}>
                {name.replace(/^>/, "")}
              </th>
            ))}
          </tr>
        </thead>
        <tbody ref={body}>{children}</tbody>
      </table>
    </div>
  );
}

interface ChoiceProps<T> {
  label: string;
  options: readonly T[];
  value: T;
  onChange(value: T): void;
}

export function Choice<T extends string>({ label, options, value, onChange }: ChoiceProps<T>) {
  return (
    <fieldset class="choice" aria-label={label}>
      {options.map((option) => (
        <button key={option} type="button" aria-pressed={option === value} onClick={() => onChange(option)}>
          {capital(option)}
        </button>
      ))}
    </fieldset>
  );
}

/** A modal dialog. The browser keeps the focus inside, and closes it on Escape. */
export function Dialog({ title, onClose, children }: Parent & { title: string; onClose(): void }) {
  const ref = useRef<HTMLDialogElement>(null);
  const id = useId();
  useLayoutEffect(() => {
    const opener = document.activeElement;
    ref.current?.showModal();
    return () => queueMicrotask(() => opener instanceof HTMLElement && opener.focus());
  }, []);
  return (
    <dialog ref={ref} aria-labelledby={id} onClose={onClose}>
      <h2 id={id}>{title}</h2>
      {children}
    </dialog>
  );
}

export function ShardLink({ id, children }: Parent & { id: number | string }) {
  return <a href={`#/map/shard/${id}`}>{children ?? `Shard ${id}`}</a>;
}

export function StoreLink({ id, children }: Parent & { id: number | string }) {
  return <a href={`#/map/store/${id}`}>{children ?? `Store ${id}`}</a>;
}
