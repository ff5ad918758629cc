import { Meter } from "./parts";

interface Props {
  used: number;
  quota: number;
  format(n: number): string;
  /** The quota is that of a cache, which is meant to be full. */
  evicts?: boolean;
}

/** A cell with a usage, and with a gauge unless the quota is zero. */
export function Quota({ used, quota, format, evicts }: Props) {
  if (quota === 0) return <td>{format(used)}</td>;
  return (
    <td>
      <span class="gauge">
        <span>
          {format(used)} <span class="muted">of {format(quota)}</span>
        </span>
        <Meter fraction={used / quota} tone={used >= quota * 0.9 && !evicts ? "bad" : "info"} />
      </span>
    </td>
  );
}
