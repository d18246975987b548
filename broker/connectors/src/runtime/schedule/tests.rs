//! A schedule and its poison detector against a scripted target, in simulated time.

use core::ops::Range;

use super::*;
use crate::limits::{LONE_REJECTION_WAIT, PAUSE_MAX};

const MINUTE: Duration = Duration::from_mins(1);

/// One lane. Every request takes a millisecond.
struct Lane {
    schedule: Schedule,
    detector: PoisonDetector,
    now: Duration,
    /// The messages that have not yet reached it.
    queue: Range<usize>,
    /// The client of each message.
    key: fn(usize) -> u64,
    requests: Vec<Vec<usize>>,
    confirmed: Vec<usize>,
    rejected: Vec<usize>,
    status: Option<String>,
}

impl Lane {
    fn new(batch_size: usize, messages: usize) -> Self {
        Self {
            schedule: Schedule::new(Batching::new(batch_size, 1), PAUSE_MAX),
            detector: PoisonDetector::new(5, Some(Duration::from_secs(10))),
            now: Duration::ZERO,
            queue: 0..messages,
            key: |_| 0,
            requests: Vec::new(),
            confirmed: Vec::new(),
            rejected: Vec::new(),
            status: None,
        }
    }

    /// Runs until all is finished, or until the first pause that ends after `time`.
    fn run(&mut self, time: Duration, mut target: impl FnMut(&[usize]) -> Result<(), Failure>) {
        let end = self.now + time;
        while let Some(until) = self.step(&mut target) {
            let before = core::mem::replace(&mut self.now, until);
            if until > before && until >= end {
                return;
            }
        }
    }

    /// Adds a message every `interval`, `count` times.
    fn publish(
        &mut self,
        count: usize,
        interval: Duration,
        mut target: impl FnMut(&[usize]) -> Result<(), Failure>,
    ) {
        for _ in 0..count {
            let end = self.now + interval;
            self.queue.end += 1;
            while self.now < end {
                self.now = self.step(&mut target).unwrap_or(end).min(end).max(self.now);
            }
        }
    }

    /// Gives the senders their turns, and returns when the next one is due. The regular one also defers what follows a failure.
    fn step(
        &mut self,
        target: &mut impl FnMut(&[usize]) -> Result<(), Failure>,
    ) -> Option<Duration> {
        for number in &mut self.queue {
            self.schedule
                .push(Message::new(number as u64, (self.key)(number), 1));
        }
        let mut due = Vec::new();
        for sender in [Sender::Regular, Sender::Regular, Sender::Deferred] {
            match self.schedule.next(sender, &self.detector, self.now) {
                Step::Wait(until) => due.extend(until),
                Step::Send(request) => {
                    self.send(request, target);
                    due.push(self.now);
                }
            }
        }
        due.into_iter().min().map(|it| it.max(self.now))
    }

    fn send(
        &mut self,
        mut request: Request,
        target: &mut impl FnMut(&[usize]) -> Result<(), Failure>,
    ) {
        let messages = request.messages().iter();
        let numbers: Vec<usize> = messages.map(|it| it.position.try_into().unwrap()).collect();
        self.now += Duration::from_millis(1);
        let (sent, result) = ((request, self.detector.begin()), target(&numbers));
        let verdicts = self
            .schedule
            .settle(sent, result, &mut self.detector, self.now);
        for (&number, verdict) in numbers.iter().zip(verdicts) {
            match verdict {
                Verdict::Confirmed => self.confirmed.push(number),
                Verdict::Rejected(_) => self.rejected.push(number),
                Verdict::Retried | Verdict::Undecided => {}
            }
        }
        if let Some(problem) = self.schedule.problem() {
            self.status = Some(problem.to_owned());
        }
        self.requests.push(numbers);
        assert!(self.requests.len() < 100_000, "it never pauses");
    }

    /// Each client's messages have arrived in order.
    #[track_caller]
    fn assert_ordered(&self) {
        let mut last = BTreeMap::new();
        for &number in &self.confirmed {
            assert!(
                last.insert((self.key)(number), number) < Some(number),
                "{number}"
            );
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
) -> impl FnMut(&[usize]) -> Result<(), Failure> {
    move |batch| {
        (!batch.iter().any(|it| is_bad(*it)))
            .then_some(())
            .ok_or(failure.clone())
    }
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
fn a_rejected_message_is_found_in_a_logarithmic_number_of_requests() {
    let keys: [fn(usize) -> u64; 3] = [|_| 0, |it| it as u64 % 12, |it| it as u64];
    for (key, size) in keys.into_iter().flat_map(|it| [(it, 64_usize), (it, 8192)]) {
        for bad in [0, 1, size / 3, size / 2, size - 1] {
            let mut lane = Lane::new(size, size);
            lane.key = key;
            lane.run(MINUTE, failing(rejected(), |it| it == bad));
            lane.assert_ordered();
            assert_eq!(lane.rejected, [bad]);
            assert_eq!(lane.confirmed.len(), size - 1);
            let requests = lane.requests.len();
            assert!(requests <= 2 * size.ilog2() as usize + 6, "{requests}");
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
    lane.run(MINUTE, |batch| {
        Err(Failure::Each(vec![Err(rejected()); batch.len()]))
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
fn rejections_become_final_in_order_whichever_request_is_slow() {
    for steps in 1..20 {
        let mut lane = Lane::new(1, 3);
        for _ in 0..steps {
            lane.now = lane.step(&mut |_| Err(rejected())).unwrap_or(lane.now);
        }
        lane.now += LONE_REJECTION_WAIT;
        lane.run(MINUTE, |_| Err(rejected()));
        lane.assert_finished(0..3);
    }
}

fn unavailable() -> Failure {
    Failure::Unavailable("no such bucket".to_owned())
}

#[test]
fn an_unavailable_target_gets_the_same_batches_later() {
    let mut lane = Lane::new(2, 4);
    lane.run(MINUTE, |_| Err(unavailable()));
    assert_eq!(lane.status.as_deref(), Some("no such bucket"));
    assert_eq!(core::mem::take(&mut lane.requests), [[0, 1]; 12]);
    lane.run(MINUTE, |_| Ok(()));
    assert_eq!(lane.requests, [[0, 1], [2, 3]]);
}

#[test]
fn an_unavailable_target_gets_no_probes_of_a_deferred_client() {
    let mut lane = Lane::new(2, 4);
    lane.run(Duration::from_secs(1), |_| Err(retry()));
    lane.requests.clear();
    lane.run(MINUTE, |_| Err(unavailable()));
    assert_eq!(lane.requests, [[0]; 12]);
    lane.run(MINUTE, |_| Ok(()));
    lane.assert_finished([]);
}

#[test]
fn delayed_clients_hold_up_no_other_and_return_to_shared_batches_together() {
    let mut lane = Lane::new(100, 1000);
    lane.key = |number| (number % 10) as u64;
    let only_even = |batch: &[usize]| {
        let result = |number: &usize| {
            let is_even = number.is_multiple_of(2);
            is_even.then_some(()).ok_or(Failure::Delayed(String::new()))
        };
        Err(Failure::Each(batch.iter().map(result).collect()))
    };
    lane.run(PAUSE_FIRST / 2, only_even);
    assert!(lane.confirmed.iter().copied().eq((0..1000).step_by(2)));
    lane.publish(60, Duration::from_secs(1), only_even);
    assert_eq!((lane.confirmed.len(), lane.rejected.len()), (530, 0));
    lane.requests.clear();
    lane.run(MINUTE, |_| Ok(()));
    assert!(lane.requests.len() <= 8, "{:?}", lane.requests);
    assert_eq!(lane.confirmed.len(), 1060);
    for client in 0..10 {
        let own = lane.confirmed.iter().filter(|&&it| it % 10 == client);
        assert!(own.is_sorted());
    }
}

#[test]
fn a_batch_that_is_too_slow_is_halved_and_the_size_recovers() {
    let mut lane = Lane::new(500, 5000);
    let mut timeouts = 0;
    lane.run(MINUTE, |batch| {
        timeouts += usize::from(batch.len() > 100);
        (batch.len() <= 100).then_some(()).ok_or_else(retry)
    });
    lane.assert_finished([]);
    assert_eq!(
        lane.requests[..3],
        [0..500, 0..500, 0..250].map(Vec::from_iter)
    );
    assert!(timeouts < 30, "{timeouts}");
    lane.queue.end = 20_000;
    lane.run(MINUTE, |_| Ok(()));
    assert_eq!(lane.schedule.regular.size, 500);
}

#[test]
fn after_its_first_poison_message_those_of_a_client_wait_concurrently() {
    let mut lane = Lane::new(1, 1000);
    lane.run(MINUTE, failing(retry(), |it| it % 10 == 0));
    lane.assert_finished((0..1000).step_by(10));
    // Twice `reject_after`, and the pauses between rounds.
    assert!((20..30).contains(&lane.now.as_secs()), "{:?}", lane.now);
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
    let first = detector.begin();
    let history = detector.fail(first, None, true, Duration::ZERO);
    // The target recovers between these two requests, and answers the second one first.
    let (again, other) = (detector.begin(), detector.begin());
    detector.confirm(other, None, Duration::ZERO);
    let history = detector.fail(again, Some(history), true, Duration::ZERO);
    assert!(!detector.is_poison(history, false, Duration::ZERO));
}

#[test]
fn after_an_outage_the_oldest_message_goes_first() {
    let mut lane = Lane::new(1, 50);
    lane.run(Duration::from_secs(15), |_| Err(retry()));
    assert_eq!(
        lane.step(&mut |_| Err(retry())),
        Some(lane.now),
        "a probe is next"
    );
    lane.schedule.outage(Sender::Deferred, lane.now);
    lane.run(MINUTE, |_| Ok(()));
    lane.assert_finished([]);
}

#[test]
fn both_judgements_can_be_turned_off() {
    let mut lane = Lane::new(4, 20);
    lane.detector = PoisonDetector::new(0, None);
    lane.run(60 * MINUTE, failing(retry(), |it| it == 0));
    assert!(lane.requests.iter().all(|batch| batch[0] == 0));
    lane.run(MINUTE, |_| Err(rejected()));
    lane.assert_finished(0..20);
}

#[test]
fn a_burst_of_bad_messages_delays_no_other_client_and_drains_faster_than_they_publish() {
    const BAD: usize = 10_000;
    for (failure, size) in [
        (retry(), 1),
        (rejected(), 1),
        (retry(), 100),
        (rejected(), 100),
    ] {
        let mut lane = Lane::new(size, BAD);
        lane.key = |it| if it < BAD { 0 } else { 1 + it as u64 % 5 };
        for count in 1..=40 {
            lane.publish(
                1,
                Duration::from_secs(2),
                failing(failure.clone(), |it| it < BAD),
            );
            assert_eq!(lane.confirmed.len(), count);
        }
        assert_eq!(lane.rejected.len(), BAD);
    }
}

#[test]
fn a_short_partial_outage_after_a_poison_message_rejects_nothing() {
    let (mut lane, mut random) = (Lane::new(1, 0), 1_u32);
    let interval = Duration::from_millis(10);
    lane.key = |it| it as u64 % 50;
    lane.publish(1500, interval, failing(retry(), |it| it == 0));
    assert_eq!(lane.rejected, [0]);
    lane.publish(500, interval, |_| {
        random = random.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
        (random >> 31 == 0).then_some(()).ok_or_else(retry)
    });
    lane.run(MINUTE, |_| Ok(()));
    assert_eq!((lane.confirmed.len(), lane.rejected.len()), (1999, 1));
    lane.assert_ordered();
}

#[test]
fn an_outage_with_many_clients_gets_few_requests_and_ends_in_whole_batches() {
    let mut lane = Lane::new(100, 5000);
    lane.key = |it| it as u64 % 500;
    lane.run(20 * MINUTE, |_| Err(retry()));
    assert!(lane.requests.len() < 6 * 20 * 60, "{}", lane.requests.len());
    lane.requests.clear();
    lane.run(MINUTE, |_| Ok(()));
    assert_eq!(lane.confirmed.len(), 5000);
    assert!(lane.requests.len() < 60, "{}", lane.requests.len());
    lane.assert_ordered();
}

fn throttled(wait: Duration) -> Failure {
    Failure::Throttled("HTTP 429".to_owned(), wait)
}

#[test]
fn retry_after_for_one_client_stops_only_that_client_and_is_no_evidence() {
    let mut lane = Lane::new(1, 0);
    lane.key = |it| it as u64 % 2;
    lane.publish(
        590,
        Duration::from_secs(1),
        failing(throttled(MINUTE), |it| it % 2 == 0),
    );
    assert_eq!((lane.confirmed.len(), lane.requests.len()), (295, 295 + 10));
    lane.run(MINUTE, |_| Ok(()));
    assert_eq!(lane.confirmed.len(), 590);
    lane.assert_ordered();
}

#[test]
fn retry_after_for_two_clients_stops_all_for_a_limited_time() {
    for (size, requests) in [(1, 2), (10, 1)] {
        let mut lane = Lane::new(size, 100);
        lane.key = |it| it as u64 % 20;
        lane.run(MINUTE, |_| Err(throttled(Duration::MAX)));
        assert_eq!((lane.requests.len(), lane.now.as_secs()), (requests, 600));
        lane.run(MINUTE, |_| Ok(()));
        assert_eq!(lane.confirmed.len(), 100);
        lane.assert_ordered();
    }
}
