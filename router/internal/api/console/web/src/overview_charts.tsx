import { useEffect, useRef, useState } from "preact/hooks";
import uPlot from "uplot";
import { clock, duration, most, rate, sum } from "./format";
import { useWidth } from "./hooks";
import { Card } from "./parts";
import type { Sample } from "./types";

interface Line {
  name: string;
  /** A class of overview.css. */
  color: string;
  of(sample: Sample): number | null;
}

const requests: Line[] = [
  { name: "reads", color: "first", of: (s) => s.reads },
  { name: "writes", color: "second", of: (s) => s.writes },
];
const latency: Line[] = [
  { name: "p50", color: "first", of: (s) => s.p50 * 1000 || null },
  { name: "p99", color: "second", of: (s) => s.p99 * 1000 || null },
];
const errors: Line[] = [{ name: "failed", color: "failed", of: (s) => sum(Object.values(s.failures ?? {}), (n) => n) }];

export function Charts({ samples }: { samples: Sample[] }) {
  const reasons = new Set(samples.flatMap((s) => Object.keys(s.failures ?? {})));
  const failures = [...reasons].join(", ").replaceAll("_", " ");
  return (
    <div class="charts">
      <Chart title="Requests per second" note="this router" samples={samples} lines={requests} format={rate} />
      <Chart title="Latency" note="this router" samples={samples} lines={latency} format={duration} />
      <Chart
        title="Errors per second"
        note={failures || "this router"}
        samples={samples}
        lines={errors}
        format={rate}
      />
    </div>
  );
}

interface ChartProps {
  title: string;
  note: string;
  samples: Sample[];
  lines: Line[];
  format(value: number): string;
}

const height = 150;

function Chart({ title, note, samples, lines, format }: ChartProps) {
  const [frame, width] = useWidth();
  const plot = useRef<uPlot>(null);
  const [cursor, setCursor] = useState<number | null>(null);

  useEffect(() => {
    if (!frame.current) return;
    const made = new uPlot(options(frame.current, lines, format, setCursor), [[]], frame.current);
    plot.current = made;
    return () => made.destroy();
  }, [frame, lines, format]);
  useEffect(() => {
    if (width > 0) plot.current?.setSize({ width, height });
  }, [width]);
  useEffect(() => {
    plot.current?.setData([samples.map((s) => s.at_ms), ...lines.map((line) => samples.map(line.of))]);
  }, [samples, lines]);

  const shown = samples[cursor ?? samples.length - 1];
  return (
    <Card title={title} aside={cursor !== null && shown ? clock(shown.at_ms) : note}>
      <dl class="legend">
        {lines.map((line) => {
          const value = shown ? line.of(shown) : null;
          return (
            <div key={line.name}>
              <dt>
                <i class={line.color} />
                {line.name}
              </dt>
              <dd>{value === null ? "–" : format(value)}</dd>
            </div>
          );
        })}
      </dl>
      <div ref={frame} class="plot" role="img" aria-label={`${title} in the last minutes`} />
    </Card>
  );
}

/** Leaves out a label that the right edge would cut. */
function times(plot: uPlot, ticks: number[]): string[] {
  return ticks.map((ms) => (plot.bbox.width / devicePixelRatio - plot.valToPos(ms, "x") < 22 ? "" : clock(ms)));
}

/** The points without a neighbour, which no line would show. */
function isolated(plot: uPlot, series: number): number[] {
  const values = [...(plot.data[series] ?? [])];
  return values.flatMap((value, i) => (value !== null && values[i - 1] == null && values[i + 1] == null ? [i] : []));
}

function options(
  frame: HTMLElement,
  lines: Line[],
  format: (value: number) => string,
  onCursor: (index: number | null) => void,
): uPlot.Options {
  // A canvas knows no CSS, so each redraw takes the theme's colours from the elements around it.
  const colorOf = (line: Line) => getComputedStyle(frame.parentElement?.querySelector(`.${line.color}`) ?? frame).color;
  const faded = (line: Line, alpha: number) => colorOf(line).replace(")", `, ${alpha})`);
  const style = getComputedStyle(frame);
  const axis: uPlot.Axis = { stroke: () => style.color, font: `11px ${style.fontFamily}`, ticks: { show: false } };
  const fill = (line: Line) => (plot: uPlot) => {
    const gradient = plot.ctx.createLinearGradient(0, 0, 0, height * devicePixelRatio);
    gradient.addColorStop(0, faded(line, 0.22));
    gradient.addColorStop(1, faded(line, 0));
    return gradient;
  };
  return {
    width: frame.clientWidth,
    height,
    ms: 1,
    padding: [8, 4, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false }, sync: { key: "traffic" } },
    hooks: { setCursor: [(plot) => onCursor(plot.cursor.idx ?? null)] },
    scales: {
      x: { range: (_, first, last) => [Math.min(first, last - 30_000), last] },
      y: { range: (_, _least, highest) => [0, (highest || 1) * 1.15] },
    },
    axes: [
      { ...axis, size: 24, space: 80, grid: { show: false }, values: times },
      {
        ...axis,
        size: (_, labels) => 14 + 6 * most(labels ?? [], (label) => label.length),
        space: 28,
        grid: { stroke: () => style.borderTopColor, width: 1 },
        values: (_, ticks) => ticks.map(format),
      },
    ],
    series: [
      {},
      ...lines.map((line) => ({
        stroke: () => colorOf(line),
        fill: fill(line),
        width: 1.5,
        points: { show: false, size: 4, fill: () => colorOf(line), filter: isolated },
      })),
    ],
  };
}
