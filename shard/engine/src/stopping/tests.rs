//! Tests of the phases of a shutdown, without an engine.

use super::*;
use crate::clients::tests::{NOW, Tables};
use crate::settings::Settings;

const IDLE: Workload = Workload {
    publishes: 0,
    copies_and_writes: 0,
    queued: 0,
    is_durable: true,
    is_submitted: true,
    is_confirmed: true,
};

/// Takes steps until one must wait, and returns the clients that were named. A congested one is awaited.
fn advance(
    stopping: &mut Stopping,
    tables: &Tables,
    load: &Workload,
    now: Instant,
) -> (Vec<ConnectionKey>, AfterStep) {
    let (sessions, connections) = (&tables.clients.sessions, &tables.clients.connections);
    let mut disconnected = Vec::new();
    stopping.observe(load, now);
    loop {
        if let StopStep::Disconnect { keys, can_wait } =
            stopping.step(load, sessions, connections, now)
        {
            disconnected.extend(keys.into_iter().filter(|key| {
                let connection = connections.get(*key).unwrap();
                let session = sessions.get(connection.session.unwrap()).unwrap();
                !(can_wait && stopping.spare(*key, connection, session))
            }));
        }
        let after = stopping.end_step(load, now);
        if after != AfterStep::Now {
            return (disconnected, after);
        }
    }
}

fn begun(tables: &Tables, mut stopping: Stopping) -> Stopping {
    stopping.begin(1, &IDLE, NOW);
    let (disconnected, after) = advance(&mut stopping, tables, &IDLE, NOW);
    assert!(disconnected.is_empty() && matches!(after, AfterStep::At(_)));
    stopping
}

fn with_client() -> (Tables, ConnectionKey) {
    let mut tables = Tables::new(Settings::default());
    let session = tables.session("a", true);
    let connection = tables.clients.sessions.connection_of(session).unwrap();
    (tables, connection)
}

#[test]
fn a_held_shutdown_disconnects_nobody_until_it_is_released() {
    let (tables, connection) = with_client();
    let mut stopping = Stopping::new();
    stopping.hold(Duration::from_secs(5));
    let mut stopping = begun(&tables, stopping);
    assert!(advance(&mut stopping, &tables, &IDLE, NOW).0.is_empty());
    assert!(stopping.has_published_wills() && !stopping.disconnects());
    stopping.release();
    assert_eq!(
        advance(&mut stopping, &tables, &IDLE, NOW),
        (vec![connection], AfterStep::Never)
    );
    assert!(stopping.is_over());
}

#[test]
fn work_is_awaited_while_it_shrinks_and_no_longer() {
    let (tables, connection) = with_client();
    let mut stopping = Stopping::new();
    let load = |copies_and_writes| Workload {
        copies_and_writes,
        is_durable: false,
        ..IDLE
    };
    stopping.begin(0, &load(9), NOW);
    let mut now = NOW;
    for left in (5..9).rev() {
        assert!(
            advance(&mut stopping, &tables, &load(left), now)
                .0
                .is_empty()
        );
        now = now + STALL_TIMEOUT_MIN;
    }
    assert_eq!(
        advance(&mut stopping, &tables, &load(5), now),
        (vec![connection], AfterStep::Never)
    );
}

#[test]
fn a_client_that_is_behind_is_spared_until_the_deadline() {
    let (mut tables, connection) = with_client();
    tables
        .clients
        .connections
        .get_mut(connection)
        .unwrap()
        .congested = true;
    let mut stopping = begun(&tables, Stopping::new());
    // The queues shrink, so the shutdown has not stalled by the deadline.
    for (queued, now) in [(2, NOW), (1, NOW + STALL_TIMEOUT_MIN / 2)] {
        let load = Workload { queued, ..IDLE };
        assert!(advance(&mut stopping, &tables, &load, now).0.is_empty());
    }
    let late = NOW + STALL_TIMEOUT_MIN;
    assert_eq!(
        advance(&mut stopping, &tables, &IDLE, late),
        (vec![connection], AfterStep::Never)
    );
}
