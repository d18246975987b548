/** Turns the broker's metric history, whose steps differ in length, into evenly spaced points. */

export interface Step {
  time_stamp: number;
  /** The seconds of the step that were sampled. */
  covered: number;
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
  // `covered` is rounded up to the sampling interval, which distorts the rate of a step that has just begun.
  const isUsable = (step: Step) => step !== steps.at(-1) || step.covered >= 60;
  const finished = [...groups.values()].map((group) => group.filter(isUsable));
  return {
    times: [...groups.keys()].map((start) => start / 1000),
    rate: (name: string) =>
      finished.map((group) => (group.length > 0 ? sum(group, name) / Math.max(1, sum(group, "covered")) : null)),
    peak: (name: string) => [...groups.values()].map((group) => Math.max(...group.map((step) => step[name] ?? 0))),
  };
}
