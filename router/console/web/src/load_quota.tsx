import { Meter } from "./parts";

/** A cell with a usage, and with a gauge unless the quota is zero. */
export function Quota({ used, quota, format }: { used: number; quota: number; format(n: number): string }) {
  if (quota === 0) return <td>{format(used)}</td>;
  return (
    <td>
      <span class="gauge">
        <span>
          {format(used)} <span class="muted">of {format(quota)}</span>
        </span>
        <Meter fraction={used / quota} tone={used >= quota * 0.9 ? "bad" : "info"} />
      </span>
    </td>
  );
}
