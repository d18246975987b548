//! Tests that back-off slows guessing without affecting other clients.

use super::*;

const MINUTE: Duration = Duration::from_mins(1);

fn backoff() -> LoginBackoff {
    let settings = BackoffSettings {
        free: 3,
        delay: Duration::from_secs(1),
        delay_max: MINUTE,
        shared: vec!["127.0.0.0/8".parse().expect("valid")],
    };
    LoginBackoff::new(settings, Seed(7))
}

fn attempt<'a>(name: &'a str, address: &str) -> Attempt<'a> {
    let address = address.parse().expect("valid");
    Attempt { name, address }
}

/// Guesses as fast as allowed until `end`, and returns the number of guesses.
fn guess(
    backoff: &mut LoginBackoff,
    nth_attempt: impl Fn(u32) -> Attempt<'static>,
    end: Instant,
) -> u32 {
    let (mut now, mut guesses) = (Instant::ZERO, 0);
    while now < end {
        let attempt = nth_attempt(guesses);
        let wait = backoff.wait(&attempt, now);
        if wait.is_zero() {
            backoff.record_failure(&attempt, now);
            guesses += 1;
        }
        now = now + wait.max(Duration::from_millis(10));
    }
    guesses
}

#[test]
fn the_delay_doubles_after_the_free_attempts() {
    let mut backoff = backoff();
    let alice = attempt("alice", "192.0.2.1");
    let mut now = Instant::from_secs(1000);
    let mut waits = Vec::new();
    for _ in 0..12 {
        backoff.record_failure(&alice, now);
        let wait = backoff.wait(&alice, now);
        waits.push(wait.as_secs());
        now = now + wait;
        assert!(backoff.wait(&alice, now).is_zero(), "no longer than that");
    }
    assert_eq!(waits[..9], [0, 0, 0, 1, 2, 4, 8, 16, 32]);
    // From here on, failures decay as fast as they are added.
    assert!(
        waits[9..].iter().all(|wait| (32..=60).contains(wait)),
        "{waits:?}"
    );
    let later = now + MINUTE * 30;
    backoff.record_failure(&alice, later);
    assert!(
        backoff.wait(&alice, later).is_zero(),
        "failures have decayed"
    );
}

#[test]
fn sustained_guessing_is_limited_to_one_attempt_a_minute() {
    let end = Instant::from_secs(24 * 3600);
    // From a new address each time.
    let from_everywhere = |number: u32| Attempt {
        name: "alice",
        address: IpAddr::V4((0x0a00_0000 + number).into()),
    };
    let guesses = guess(&mut backoff(), from_everywhere, end);
    assert!((1440..1480).contains(&guesses), "{guesses}");
}

#[test]
fn an_address_that_tries_all_users_is_slowed_down() {
    let end = Instant::from_secs(24 * 3600);
    let names: Vec<&'static str> = (0..50_000)
        .map(|number: u32| &*Box::leak(number.to_string().into_boxed_str()))
        .collect();
    let all_users = |number: u32| attempt(names[number as usize], "192.0.2.1");
    let guesses = guess(&mut backoff(), all_users, end);
    assert!((20 * 1400..20 * 1480).contains(&guesses), "{guesses}");
    // IPv6 addresses are counted per /64, and IPv4 addresses individually.
    let mut backoff = backoff();
    for name in &names[..500] {
        backoff.record_failure(&attempt(name, "2001:db8::1"), Instant::ZERO);
    }
    for (address, waits) in [
        ("2001:db8::2", true),
        ("2001:db8:0:1::1", false),
        ("192.0.2.2", false),
    ] {
        let wait = backoff.wait(&attempt("new", address), Instant::ZERO);
        assert_eq!(!wait.is_zero(), waits, "{address}");
    }
}

#[test]
fn a_user_at_a_trusted_address_is_not_locked_out_by_others() {
    let mut backoff = backoff();
    let (alice, elsewhere) = (attempt("alice", "192.0.2.1"), attempt("alice", "192.0.2.9"));
    backoff.record_success(&alice);
    for number in 0..1000 {
        backoff.record_failure(&elsewhere, Instant::from_millis(number));
        backoff.record_failure(&attempt("bob", "192.0.2.1"), Instant::from_millis(number));
    }
    let now = Instant::from_secs(1);
    assert!(!backoff.wait(&elsewhere, now).is_zero());
    assert!(backoff.wait(&alice, now).is_zero());
    for _ in 0..4 {
        backoff.record_failure(&alice, now);
    }
    assert!(
        !backoff.wait(&alice, now).is_zero(),
        "its own failures still count"
    );
}

#[test]
fn a_shared_address_is_not_counted() {
    let mut backoff = backoff();
    for number in 0..1000 {
        let name = number.to_string();
        backoff.record_failure(&attempt(&name, "127.0.0.1"), Instant::ZERO);
    }
    let wait = |backoff: &mut LoginBackoff, name| {
        let wait = backoff.wait(&attempt(name, "127.0.0.1"), Instant::ZERO);
        !wait.is_zero()
    };
    assert!(!wait(&mut backoff, "new"));
    for _ in 0..4 {
        backoff.record_failure(&attempt("7", "127.0.0.1"), Instant::ZERO);
    }
    assert!(wait(&mut backoff, "7"), "users are still counted");
}

#[test]
fn a_zero_delay_disables_tracking() {
    let mut backoff = backoff();
    backoff.settings.delay = Duration::ZERO;
    let alice = attempt("alice", "192.0.2.1");
    for _ in 0..100 {
        backoff.record_failure(&alice, Instant::ZERO);
    }
    backoff.record_success(&alice);
    assert!(backoff.wait(&alice, Instant::ZERO).is_zero());
    assert!(backoff.failures.is_empty() && backoff.trusted.is_empty());
}

#[test]
fn a_repeated_guess_counts_once_an_hour() {
    let mut backoff = backoff();
    let is_new =
        |second: &u64| backoff.is_new_guess(Fingerprint([1; 16]), Instant::from_secs(*second));
    assert_eq!(
        (0..8000).filter(is_new).collect::<Vec<_>>(),
        [0, 3600, 7200]
    );
    assert!(backoff.is_new_guess(Fingerprint([2; 16]), Instant::from_secs(8000)));
}

#[test]
fn parallel_checks_allow_as_many_guesses_as_serial_ones() {
    let names: Vec<_> = (0..200).map(|number| number.to_string()).collect();
    let one_user = vec![attempt("alice", "192.0.2.1"); 200];
    let many_users = names
        .iter()
        .map(|name| attempt(name, "192.0.2.1"))
        .collect();
    for (attempts, is_trusted, expected) in [
        (&one_user, false, 4),
        (&one_user, true, 4),
        (&many_users, false, 61),
    ] {
        let (mut backoff, now) = (backoff(), Instant::ZERO);
        if is_trusted {
            backoff.record_success(&attempts[0]);
        }
        let running = attempts.iter().map_while(|it| backoff.reserve(&[*it], now));
        let running: Vec<_> = running.collect();
        assert_eq!(running.len(), expected);
        let other = backoff.reserve(&[attempt("bob", "192.0.2.2")], now);
        backoff.release(other.expect("others do not wait"));
        for (attempt, reservation) in attempts.iter().zip(running) {
            assert!(backoff.wait(attempt, now).is_zero());
            backoff.record_failure(attempt, now);
            backoff.release(reservation);
        }
        assert!(!backoff.wait(&attempts[expected], now).is_zero());
        assert!(backoff.reserved.is_empty());
    }
}
