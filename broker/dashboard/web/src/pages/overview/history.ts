/** Turns the broker's metric history, whose steps differ in length, into evenly spaced points. */

export interface Step {
  time_stamp: number;
  interval: number;
  [figure: string]: number;
}

const POINTS = 150;

export function resample(steps: Step[]) {
  const span = (steps.at(-1)?.time_stamp ?? 0) - (steps[0]?.time_stamp ?? 0);
  const width = Math.max(1, Math.ceil(span / POINTS / 1000)) * 1000;
  const groups = new Map<number, Step[]>();
  for (const step of steps) {
    const start = Math.floor(step.time_stamp / width) * width;
    groups.set(start, [...(groups.get(start) ?? []), step]);
  }
  const sum = (group: Step[], name: string) => group.reduce((total, step) => total + (step[name] ?? 0), 0);
  // The newest step has only begun, so its counts over its full length would be too low a rate.
  const finished = [...groups.values()].map((group) => group.filter((step) => step !== steps.at(-1)));
  return {
    times: [...groups.keys()].map((start) => start / 1000),
    rate: (name: string) =>
      finished.map((group) => (group.length > 0 ? sum(group, name) / Math.max(1, sum(group, "interval")) : null)),
    peak: (name: string) => [...groups.values()].map((group) => Math.max(...group.map((step) => step[name] ?? 0))),
  };
}
