//! Runs the lanes of an action in as few tasks as their load allows.
//!
//! Tokio wakes another thread whenever two tasks are ready, which costs more than a request does. So lanes share a
//! task until it is busy half of the time, and are then divided among up to one task per thread.

use core::future::{pending, poll_fn};
use core::pin::pin;
use core::sync::atomic::{AtomicBool, Ordering::SeqCst};
use core::task::{Context, Poll, Waker};
use core::time::Duration;
use std::sync::Arc;
use std::task::Wake;

use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::task::AtomicWaker;
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

/// The time over which the load is measured.
const PERIOD: Duration = Duration::from_millis(100);

/// How often a group is polled in a row. Full: other tasks run first.
const POLLS_MAX: usize = 4;

/// The tasks of an action. Dropping it aborts them.
#[derive(Default)]
pub(super) struct Groups(JoinSet<Group>);

/// The lanes of one task, and how long they have run in this period.
#[derive(Default)]
struct Group {
    lanes: FuturesUnordered<BoxFuture<'static, ()>>,
    busy: Duration,
}

/// A waker that is disconnected from its task while that runs, since a task that wakes itself wakes another thread too.
#[derive(Default)]
struct GroupWaker {
    is_woken: AtomicBool,
    task: AtomicWaker,
}

impl Groups {
    /// Runs `lanes`, which never end, until it is dropped.
    pub(super) async fn run(&mut self, mut lanes: Vec<BoxFuture<'static, ()>>) {
        let count_max = Handle::current().metrics().num_workers().min(lanes.len());
        let mut busy = Duration::ZERO;
        loop {
            let count = group_count(busy).min(count_max);
            for left in (1..=count).rev() {
                let mut group = Group::default();
                let share = lanes.len() / left;
                group.lanes.extend(lanes.drain(..share));
                self.0.spawn(group.run(count == 1));
            }
            busy = Duration::ZERO;
            while let Some(result) = self.0.join_next().await {
                let Ok(group) = result else {
                    // The runtime is shutting down.
                    return pending().await;
                };
                busy += group.busy;
                lanes.extend(group.lanes);
            }
        }
    }

    /// Waits until all lanes have been dropped.
    pub(super) async fn shutdown(mut self) {
        self.0.shutdown().await;
    }
}

impl Group {
    /// Runs for one period. The only group needs no timer, and goes on until a period is too busy for it.
    async fn run(mut self, is_only: bool) -> Self {
        let state = Arc::new(GroupWaker::default());
        let waker = Waker::from(Arc::clone(&state));
        let (mut since, mut timer) = (Instant::now(), pin!(sleep(PERIOD)));
        poll_fn(|context| {
            // The timer comes first, because busy lanes use up the task's budget.
            if !is_only && timer.as_mut().poll(context).is_ready() {
                return Poll::Ready(());
            }
            let start = Instant::now();
            if is_only && start >= since + PERIOD {
                if group_count(self.busy) > 1 {
                    return Poll::Ready(());
                }
                (since, self.busy) = (start, Duration::ZERO);
            }
            drop(state.task.take());
            for _ in 0..POLLS_MAX {
                state.is_woken.store(false, SeqCst);
                _ = self.lanes.poll_next_unpin(&mut Context::from_waker(&waker));
                if !state.is_woken.load(SeqCst) {
                    break;
                }
            }
            self.busy += start.elapsed();
            state.task.register(context.waker());
            if state.is_woken.load(SeqCst) {
                state.task.wake();
            }
            Poll::Pending
        })
        .await;
        self
    }
}

impl Wake for GroupWaker {
    fn wake(self: Arc<Self>) {
        self.is_woken.store(true, SeqCst);
        self.task.wake();
    }
}

/// How many tasks do this work of one period in less than half of it.
fn group_count(busy: Duration) -> usize {
    usize::try_from(busy.as_micros() * 2 / PERIOD.as_micros() + 1).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use tokio::sync::watch;
    use tokio::time::timeout;

    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn lanes_share_a_task_except_while_they_are_busy() {
        let is_busy = watch::Sender::new(false);
        // The current and the previous task of each lane.
        let (report, mut tasks) = watch::channel([[None; 2]; 2]);
        let lanes = [0, 1].map(|index| {
            let (mut is_busy, report) = (is_busy.subscribe(), report.clone());
            let mut work = Box::pin(async move {
                while is_busy.wait_for(|it| *it).await.is_ok() {
                    for step in 0..10_000 {
                        core::hint::black_box(step);
                    }
                }
            });
            let lane = poll_fn(move |context| {
                let task = Some(tokio::task::id());
                report.send_modify(|it| {
                    if it[index][0] != task {
                        it[index] = [task, it[index][0]];
                    }
                });
                work.as_mut().poll(context)
            });
            lane.boxed()
        });
        let observe = async {
            for state in [false, true, false] {
                is_busy.send_replace(state);
                let settled = tasks.wait_for(|[one, other]| {
                    if state {
                        one.iter().all(|it| !other.contains(it))
                    } else {
                        one[0].is_some() && one[0] == other[0]
                    }
                });
                drop(timeout(Duration::from_mins(1), settled).await.unwrap());
            }
        };
        let mut groups = Groups::default();
        tokio::select! {
            () = groups.run(lanes.into()) => {}
            () = observe => {}
        }
        groups.shutdown().await;
        assert_eq!(is_busy.receiver_count(), 0);
    }
}
