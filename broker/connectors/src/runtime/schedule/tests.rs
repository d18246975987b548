//! A schedule and its poison detector against a scripted target, in simulated time.

use super::*;
use crate::limits::PAUSE_MAX;

const MINUTE: Duration = Duration::from_mins(1);

/// One lane. Every request takes a millisecond.
struct Lane {
    schedule: Schedule,
    detector: PoisonDetector,
    now: Duration,
    /// The messages that wait in its queue.
    queue: Range<usize>,
    requests: Vec<Range<usize>>,
    confirmed: Vec<usize>,
    rejected: Vec<usize>,
    status: Option<String>,
}

impl Lane {
    fn new(batch_size: usize, messages: usize) -> Self {
        Self {
            schedule: Schedule::new(batch_size, PAUSE_MAX),
            detector: PoisonDetector::new(5, Some(Duration::from_secs(10))),
            now: Duration::ZERO,
            queue: 0..messages,
            requests: Vec::new(),
            confirmed: Vec::new(),
            rejected: Vec::new(),
            status: None,
        }
    }

    /// Runs until all is finished, or until the first pause that ends after `time`.
    fn run(&mut self, time: Duration, mut target: impl FnMut(Range<usize>) -> Result<(), Failure>) {
        let end = self.now + time;
        while self.schedule.head().is_some() || !self.queue.is_empty() {
            if !self.step(&mut target) && self.now >= end {
                return;
            }
            assert!(self.requests.len() < 100_000, "it never pauses");
        }
    }

    /// False after a pause.
    fn step(&mut self, target: &mut impl FnMut(Range<usize>) -> Result<(), Failure>) -> bool {
        let has_more = !self.queue.is_empty();
        let step = match self.schedule.head() {
            Some(_) => self.schedule.next(has_more, &self.detector, self.now),
            None => Step::Take,
        };
        match step {
            Step::Take => {
                let end = self.queue.start + self.schedule.batch_size().min(self.queue.len());
                self.schedule.push(self.queue.start..end);
                self.queue.start = end;
            }
            Step::Send(range) => self.send(range.clone(), target(range)),
            Step::Await(time) => self.now += time,
            Step::ProbeAhead => {}
            Step::Pause(time, reason) => {
                (self.now, self.status) = (self.now + time, Some(reason));
                return false;
            }
        }
        true
    }

    fn send(&mut self, range: Range<usize>, result: Result<(), Failure>) {
        self.requests.push(range.clone());
        self.now += Duration::from_millis(1);
        let sent = (range, self.detector.begin());
        for (range, verdict) in self
            .schedule
            .settle(sent, result, &mut self.detector, self.now)
        {
            match verdict {
                Verdict::Confirmed => self.confirmed.extend(range),
                Verdict::Rejected(_) => self.rejected.extend(range),
                Verdict::Retried => {}
            }
        }
    }

    /// Exactly `bad` are rejected, and all others have arrived once and in order.
    #[track_caller]
    fn assert_finished(&self, bad: impl IntoIterator<Item = usize>) {
        let bad: Vec<_> = bad.into_iter().collect();
        let good: Vec<_> = (0..self.queue.end).filter(|it| !bad.contains(it)).collect();
        assert_eq!((&self.rejected, &self.confirmed), (&bad, &good));
    }
}

fn rejected() -> Failure {
    Failure::Rejected("no partition".to_owned())
}

fn retry() -> Failure {
    Failure::Retry("error 42601 near this value".to_owned())
}

/// A target that fails every batch with a message for which `is_bad`.
fn failing(
    failure: Failure,
    is_bad: impl Fn(usize) -> bool,
) -> impl FnMut(Range<usize>) -> Result<(), Failure> {
    move |mut range| (!range.any(&is_bad)).then_some(()).ok_or(failure.clone())
}

#[test]
fn a_bad_message_fails_alone_wherever_it_is_and_whatever_its_error_code() {
    for failure in [rejected(), retry()] {
        for (size, bad) in [1, 7, 500]
            .into_iter()
            .flat_map(|it| (0..20).map(move |n| (it, n)))
        {
            let mut lane = Lane::new(size, 25);
            lane.run(MINUTE, failing(failure.clone(), |it| it == bad));
            lane.assert_finished([bad]);
        }
    }
}

#[test]
fn a_rejected_message_costs_no_pause() {
    let mut lane = Lane::new(100, 1000);
    lane.run(MINUTE, failing(rejected(), |it| it % 10 == 3));
    lane.assert_finished((3..1000).step_by(10));
    assert_eq!(lane.status, None);
}

#[test]
fn a_target_that_fails_everything_gets_it_all_later_in_whole_batches() {
    let held = "the target rejects every message: no partition";
    for (failure, status) in [(rejected(), held), (retry(), "error 42601 near this value")] {
        let mut lane = Lane::new(100, 300);
        lane.run(MINUTE, |_| Ok(()));
        lane.queue.end = 600;
        lane.run(60 * MINUTE, |_| Err(failure.clone()));
        assert_eq!(lane.status.as_deref(), Some(status));
        lane.requests.clear();
        lane.run(MINUTE, |_| Ok(()));
        lane.assert_finished([]);
        assert!(lane.requests.len() < 10, "{:?}", lane.requests);
    }
}

#[test]
fn an_answer_per_message_that_rejects_all_is_held_too() {
    let mut lane = Lane::new(100, 100);
    lane.run(MINUTE, |range| {
        Err(Failure::Each(vec![Err(rejected()); range.len()]))
    });
    lane.run(MINUTE, |_| Ok(()));
    lane.assert_finished([]);
}

#[test]
fn a_later_success_in_the_same_request_settles_a_rejection() {
    let mut lane = Lane::new(3, 3);
    lane.run(MINUTE, |_| {
        Err(Failure::Each(vec![Ok(()), Err(rejected()), Ok(())]))
    });
    lane.assert_finished([1]);
    assert_eq!(lane.requests.len(), 1);
}

#[test]
fn one_good_message_ends_a_long_run_of_bad_ones() {
    for (failure, count) in [(rejected(), 3000), (retry(), 30)] {
        let mut lane = Lane::new(100, count);
        lane.run(MINUTE, failing(failure.clone(), |it| it < count));
        assert!(lane.rejected.is_empty());
        lane.queue.end += 3;
        lane.run(MINUTE, failing(failure, |it| it < count));
        lane.assert_finished(0..count);
    }
}

#[test]
fn a_bad_message_does_not_hide_the_end_of_an_outage() {
    let mut lane = Lane::new(10, 10);
    lane.run(MINUTE, |_| Err(rejected()));
    lane.run(MINUTE, failing(rejected(), |it| it == 0));
    lane.confirmed.sort_unstable();
    lane.assert_finished([0]);
}

#[test]
fn rejections_without_a_later_message_are_final_until_there_are_too_many() {
    let mut lane = Lane::new(1, 0);
    for _ in 0..10 {
        lane.queue.end += 1;
        lane.run(MINUTE, |_| Err(rejected()));
    }
    assert_eq!(lane.rejected, [0, 1, 2, 3]);
    lane.run(MINUTE, |_| Ok(()));
    lane.assert_finished(0..4);
}

#[test]
fn a_batch_that_is_too_slow_is_halved_and_the_size_recovers() {
    let mut lane = Lane::new(500, 5000);
    let mut timeouts = 0;
    lane.run(MINUTE, |range| {
        timeouts += usize::from(range.len() > 100);
        (range.len() <= 100).then_some(()).ok_or_else(retry)
    });
    lane.assert_finished([]);
    assert_eq!(lane.requests[..3], [0..500, 0..500, 0..250]);
    assert!(timeouts < 30, "{timeouts}");
    lane.queue.end = 20_000;
    lane.run(MINUTE, |_| Ok(()));
    assert_eq!(lane.schedule.batch_size(), 500);
}

#[test]
fn an_error_that_messages_have_caused_is_judged_without_waiting() {
    let mut lane = Lane::new(1, 1000);
    lane.run(MINUTE, failing(retry(), |it| it % 10 == 0));
    lane.assert_finished((0..1000).step_by(10));
    assert!(lane.now < Duration::from_secs(20), "{:?}", lane.now);
}

#[test]
fn a_target_that_fails_at_random_gets_nothing_rejected() {
    let (mut lane, mut random) = (Lane::new(1, 2000), 1_u32);
    lane.run(600 * MINUTE, |_| {
        random = random.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
        (random >> 31 == 0).then_some(()).ok_or_else(retry)
    });
    assert_eq!((lane.confirmed.len(), lane.rejected.len()), (2000, 0));
}

#[test]
fn successes_of_other_lanes_are_evidence() {
    let mut lane = Lane::new(1, 1);
    for _ in 0..8 {
        lane.run(Duration::ZERO, |_| Err(retry()));
        assert_eq!(lane.rejected.is_empty(), lane.requests.len() < 8);
        let other = lane.detector.begin();
        lane.detector.confirm(other, None, lane.now);
    }
    lane.assert_finished([0]);
}

#[test]
fn a_success_during_a_request_is_no_evidence_against_it() {
    let mut detector = PoisonDetector::new(1, None);
    let fail =
        |detector: &mut PoisonDetector, sent| detector.fail(sent, ("no", true), Duration::ZERO);
    let first = detector.begin();
    let history = fail(&mut detector, (first, None));
    // The target recovers between these two requests, and answers the second one first.
    let (again, other) = (detector.begin(), detector.begin());
    detector.confirm(other, None, Duration::ZERO);
    assert!(fail(&mut detector, (again, history)).is_some());
}

#[test]
fn a_message_that_closes_the_connection_is_found_and_the_others_keep_their_order() {
    let (mut lane, mut is_closed) = (Lane::new(8, 20), false);
    while lane.now < 2 * MINUTE && lane.confirmed.len() < 19 {
        let pauses = !lane.step(&mut |range| {
            is_closed |= range.contains(&2);
            (!is_closed).then_some(()).ok_or_else(retry)
        });
        if pauses && core::mem::take(&mut is_closed) {
            lane.schedule.reconnected();
        }
    }
    lane.assert_finished([2]);
}

#[test]
fn after_an_outage_the_oldest_message_goes_first() {
    let mut lane = Lane::new(1, 50);
    lane.run(Duration::from_secs(15), |_| Err(retry()));
    assert!(lane.step(&mut |_| Err(retry())), "a probe is next");
    lane.schedule.outage();
    lane.run(MINUTE, |_| Ok(()));
    lane.assert_finished([]);
}

#[test]
fn both_judgements_can_be_turned_off() {
    let mut lane = Lane::new(4, 20);
    lane.detector = PoisonDetector::new(0, None);
    lane.run(60 * MINUTE, failing(retry(), |it| it == 0));
    assert!(lane.requests.iter().all(|range| range.start == 0));
    lane.run(MINUTE, |_| Err(rejected()));
    lane.assert_finished(0..20);
}
