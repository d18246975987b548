//! The cost of the store's writer at a rate that this machine cannot reach.
//!
//! That cost depends on the size of a group commit, which is the rate times the interval between syncs. So a disk
//! that is fifty times slower gives the groups of a rate that is fifty times higher.

use anyhow::{Result, ensure};

use super::model::REPLICAS;
use super::series::Line;
use crate::adapter::Adapter;
use crate::fleet::sample::Sample;

/// The writer's thread.
pub(super) const WRITER: &str = "store";
/// The threads that write the parts of a large group.
pub(super) const POOL: &str = "store-write";

/// How long the writer of a projected node waits for its disk. The next group gathers meanwhile, and while the writer works.
const SYNC_US: f64 = 1_000.0;

/// The sizes of the measured fleets. Each device has one message in flight, so more devices make larger groups.
pub(super) const DEVICES: [u32; 4] = [250, 500, 1_000, 2_000];

/// Delays every sync by 50 ms. With the seccomp filter, no other system call stops a thread, once that
/// has made a traced call. Every thread begins with `set_robust_list`.
const SLOW_DISK: &str = "strace --follow-forks --seccomp-bpf --output=/dev/null \
                         --trace=fdatasync,set_robust_list --inject=fdatasync:delay_exit=50ms";

/// The writer of a projected node whose groups are as large as those of a sample.
#[derive(Clone, Copy, Debug)]
pub(super) struct Point {
    pub(super) copies_per_sync: f64,
    /// Of the node's own devices. It also stores copies for other nodes.
    pub(super) messages_per_s: f64,
    pub(super) message_us: f64,
}

impl Point {
    /// From a sample of [`REPLICAS`] nodes, each of which stores every message.
    pub(super) fn of(sample: &Sample) -> Result<Self> {
        ensure!(sample.syncs > 0.0, "the store did not sync");
        // The writer waits for its pool.
        let [own, pool] = [WRITER, POOL].map(|it| sample.threads.pool(it).busiest);
        let (messages, message_us) = (1.0 / sample.syncs, (own + pool) * f64::from(REPLICAS));
        Ok(Self {
            copies_per_sync: messages * f64::from(REPLICAS),
            messages_per_s: messages / (messages * message_us + SYNC_US) * 1e6,
            message_us,
        })
    }

    pub(super) fn us_per_s(self) -> f64 {
        self.messages_per_s * self.message_us
    }
}

/// Makes Skein's disk slow.
pub(super) fn with_slow_disk(mut adapter: Adapter) -> Adapter {
    let wrapper = SLOW_DISK.split(' ').map(str::to_owned);
    adapter.start.command.splice(..0, wrapper);
    adapter
}

/// The writer's time over the rate of its node. Fails if the points are so close that noise would decide the slope.
pub(super) fn line(points: &[Point]) -> Result<Line> {
    let sizes = points.iter().map(|it| it.copies_per_sync);
    let (least, most) = (
        sizes.clone().fold(f64::MAX, f64::min),
        sizes.fold(0.0, f64::max),
    );
    ensure!(
        most >= 2.0 * least,
        "the writer's groups have only {least:.0} to {most:.0} copies; is the machine busy?"
    );
    let points = points.iter().map(|it| (it.messages_per_s, it.us_per_s()));
    Ok(Line::fit(&points.collect::<Vec<_>>()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fleet::threads::Threads;

    #[test]
    fn syncs_are_a_fixed_cost_however_slowly_they_were_measured() {
        // A group takes 100 µs, plus 2 µs for each copy, of which the pool takes half.
        let point = |copies: f64| {
            let sample = Sample {
                threads: Threads::of(&[(1, WRITER, 100.0 / copies + 1.0), (1, POOL, 1.0)]),
                syncs: f64::from(REPLICAS) / copies,
                ..Sample::default()
            };
            Point::of(&sample).unwrap()
        };
        assert!(line(&[point(100.0), point(130.0)]).is_err());
        let line = line(&[point(60.0), point(300.0)]).unwrap();
        // Without messages, it would work for 100 µs in every 1,100.
        assert!(
            (line.fixed_us_per_s - 100_000.0 / 1.1).abs() < 1e-3,
            "{line:?}"
        );
        assert!((line.message_us - 6.0 / 1.1).abs() < 1e-9, "{line:?}");
    }
}
