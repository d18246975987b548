import { useComputedColorScheme } from "@mantine/core";
import { useEffect, useRef, useState, type ReactNode } from "react";
import { Link } from "react-router";
import uPlot from "uplot";
import "uplot/dist/uPlot.min.css";
import { compact, count, time } from "../../ui/format";
import { Card } from "../../ui/layout";

interface Props {
  title: string;
  /** Unix seconds. */
  times: number[];
  series: [label: string, values: (number | null)[], link?: string][];
  /** For sizes, whose axis is divided in powers of two. */
  format?: (value?: number | null) => string;
  /** For measured values, whose axis need not start at zero. */
  reading?: Props["format"];
  actions?: ReactNode;
}

const HEIGHT = 176;
const POWERS_OF_TWO = Array.from({ length: 44 }, (_, power) => 2 ** power);

function tick(seconds: number, step: number) {
  const text = time(seconds * 1000);
  return step >= 86_400 ? text.slice(5, 10) : text.slice(11, step < 60 ? 19 : 16);
}

/** At least a minute: around a single point, uPlot would draw years. */
function timeRange({ data: [times] }: uPlot): uPlot.Range.MinMax {
  const end = times?.[times.length - 1] ?? Date.now() / 1000;
  return [Math.min(times?.[0] ?? end, end - 60), end];
}

function options(
  lines: number,
  { format, reading }: Partial<Props>,
  hover: (index: number | null) => void,
): uPlot.Options {
  const style = getComputedStyle(document.documentElement);
  const colour = (name: string) => style.getPropertyValue(name);
  const axis = { stroke: colour("--muted"), font: "11px Inter, sans-serif", ticks: { show: false } };
  return {
    width: 0,
    height: HEIGHT,
    legend: { show: false },
    padding: [8, 26, 0, 0],
    cursor: { y: false, drag: { x: false } },
    scales: { x: { range: timeRange }, y: reading ? {} : { range: (_, __, max) => [0, Math.max(4, max * 1.15)] } },
    axes: [
      {
        ...axis,
        size: 26,
        space: 90,
        grid: { show: false },
        values: (_, ticks, __, ___, step) => ticks.map((at) => tick(at, step)),
      },
      {
        ...axis,
        size: 62,
        ...(format && { incrs: POWERS_OF_TWO }),
        space: 34,
        grid: { stroke: colour("--line"), width: 1 },
        values: (_, ticks) =>
          ticks.map((value) => (format ?? (Math.abs(value) < 1e6 ? reading : undefined) ?? compact)(value)),
      },
    ],
    series: [
      {},
      ...Array.from({ length: lines }, (_, index) => {
        const stroke = colour(`--series-${index + 1}`);
        if (reading) return { stroke, width: 1.75, spanGaps: true };
        return { stroke, fill: `${stroke}14`, width: 1.75, points: { show: false } };
      }),
    ],
    hooks: { setCursor: [(plot) => hover(plot.cursor.idx ?? null)] },
  };
}

/** A time series. The legend shows the newest values, or those under the pointer. */
export function Chart({ title, times, series, format, reading, actions }: Props) {
  const host = useRef<HTMLDivElement>(null);
  const [plot, setPlot] = useState<uPlot>();
  const [hovered, setHovered] = useState<number | null>(null);
  const scheme = useComputedColorScheme();
  const lines = series.length;
  useEffect(() => {
    const element = host.current;
    if (!element) return;
    const made = new uPlot(options(lines, { format, reading }, setHovered), [[]], element);
    const observer = new ResizeObserver(() => made.setSize({ width: element.clientWidth, height: HEIGHT }));
    observer.observe(element);
    setPlot(made);
    return () => {
      observer.disconnect();
      made.destroy();
    };
  }, [lines, format, reading, scheme]);
  useEffect(() => plot?.setData([times, ...series.map(([, values]) => values)]), [plot, times, series]);
  const legend = series.map(([label, values, link], index) => (
    <span key={label} className="legend">
      <i style={{ background: `var(--series-${index + 1})` }} />
      {link ? <Link to={link}>{label}</Link> : label}{" "}
      <b>
        {(format ?? reading ?? count)(hovered === null ? values.findLast((value) => value !== null) : values[hovered])}
      </b>
    </span>
  ));
  const hoveredAt = hovered === null ? undefined : times[hovered];
  return (
    <Card
      flush
      title={hoveredAt ? time(hoveredAt * 1000).slice(5) : title}
      actions={
        <>
          {actions}
          {legend}
        </>
      }
    >
      <div ref={host} className="chart" role="img" aria-label={title} />
    </Card>
  );
}
