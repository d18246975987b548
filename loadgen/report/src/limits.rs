//! Display limits for summaries, pages and charts. The JSON report is never truncated.

/// Violations, and warnings, that the summary shows. Full: it says how many more there are.
pub(crate) const PROBLEMS: usize = 5;

/// Groups of clients that the summary shows. Full: it says how many more there are.
pub(crate) const GROUPS: usize = 4;

/// Stages that the summary shows with all their figures. Full: all stages get one line each.
pub(crate) const DETAILED_STAGES: usize = 2;

/// Stages that the summary shows with one line each. Full: it says how many more there are.
pub(crate) const STAGES: usize = 16;

/// Characters of external text per summary line. Full: truncated with an ellipsis.
pub(crate) const LINE_CHARACTERS: usize = 160;

/// Commits in a history. Full: the oldest is removed.
pub(crate) const COMMITS: usize = 200;

/// Ticks per axis. Full: further ticks are omitted.
pub(crate) const TICKS: usize = 60;

/// Points per line. Full: the line is downsampled, keeping its extremes.
pub(crate) const POINTS: usize = 600;

/// Tooltip columns per chart. Full: only every n-th is kept.
pub(crate) const TOOLTIPS: usize = 240;

/// Legend rows. Full: the last row overflows the chart.
pub(crate) const LEGEND_ROWS: usize = 2;

/// Intervals listed on a page. Full: a note says so; the charts and the JSON still have all.
pub(crate) const INTERVALS: usize = 1_000;
