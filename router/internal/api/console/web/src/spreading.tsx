import { count, duration, size } from "./format";
import { Icon } from "./icons";
import type { NamespaceStatus, SpreadProgress } from "./load_types";
import { Meter, Sentence } from "./parts";

const stages = [
  { id: "SPREAD_STAGE_COPYING", name: "copying" },
  { id: "SPREAD_STAGE_SWITCHING", name: "switching" },
  { id: "SPREAD_STAGE_CLEANING", name: "cleaning up" },
];

export function isSpreading({ namespace }: NamespaceStatus): boolean {
  return Boolean(namespace.spreading) && !namespace.removing;
}

function stageIndex({ namespace }: NamespaceStatus): number {
  return stages.findIndex(({ id }) => id === namespace.spreading?.stage);
}

/** The stage, with the keys, the bytes and the time left as far as they are known. */
export function spreadingText(status: NamespaceStatus): string {
  const { spread_runs, spread_progress: progress } = status.usage;
  const parts = [stages[stageIndex(status)]?.name ?? "spreading"];
  if (!spread_runs) parts.push("but no command is running");
  if (progress) {
    parts.push(`${outOf(progress.keys, progress.total_keys, count)} keys`);
    if (Number(progress.bytes) > 0) parts.push(outOf(progress.bytes, progress.total_bytes, size));
    if (Number(progress.left_ms) > 0) parts.push(`about ${duration(Number(progress.left_ms))} left`);
  }
  return parts.join(", ");
}

function outOf(done: string, total: string, format: (n: number) => string): string {
  return Number(total) > 0 ? `${format(Number(done))} of ${format(Number(total))}` : format(Number(done));
}

function fractionOf(progress: SpreadProgress): number {
  return Number(progress.total_keys) > 0 ? Math.min(1, Number(progress.keys) / Number(progress.total_keys)) : 0;
}

export function SpreadingRow({ status }: { status: NamespaceStatus }) {
  const { spread_runs, spread_progress: progress } = status.usage;
  const tone = spread_runs ? "info" : "warn";
  return (
    <li class={tone}>
      <Icon name={tone} />
      <div>
        <p>Namespace {status.namespace.name}: spreading over all shards</p>
        {progress && <Meter fraction={fractionOf(progress)} />}
        <p class="muted">
          <Sentence text={`stage ${stageIndex(status) + 1} of ${stages.length}: ${spreadingText(status)}`} />
        </p>
      </div>
    </li>
  );
}
