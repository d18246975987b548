//! The part of a recheck that the policy defers to the control plane, which is asked about one client at a time.
//!
//! So a change that affects a million subscriptions loads the backend over minutes, and requests for new packets do not wait
//! behind it. Clients keep their subscriptions until they are denied.

use core::iter;
use core::ops::Bound;
use std::collections::BTreeMap;

use wire_message::Instant;

use super::Held;
use crate::access::{AclRequest, DeferringPolicy, Permission};
use crate::clients::{TimerId, UNARMED};
use crate::engine::Engine;
use crate::interface::{AclTrigger, ControlOutput, Outputs};
use crate::key::{ConnectionKey, SessionKey};
use crate::limits::{REVIEWS_PER_TURN_MAX, SILENCE};

/// The sessions whose recheck waits for the control plane, each at most once.
#[derive(Debug)]
pub(super) struct ExternalRecheck {
    /// Queued sessions, with the policy version that each was last checked against.
    waiting: BTreeMap<SessionKey, u64>,
    /// Sessions with an inconclusive reply. They are queued again after [`SILENCE`].
    silent: Vec<(SessionKey, u64)>,
    /// The round-robin cursor.
    last: Option<SessionKey>,
    asked: Option<Asked>,
    /// When the next timer fires, if one is armed.
    armed: Instant,
}

/// The outstanding request to the control plane.
#[derive(Debug)]
struct Asked {
    session: SessionKey,
    connection: ConnectionKey,
    since: u64,
    /// The policy that deferred the decision.
    by: DeferringPolicy,
    things: Vec<(Held, AclRequest)>,
    /// The client's identity has changed, so the reply is ignored and the recheck repeated.
    is_discarded: bool,
}

impl Default for ExternalRecheck {
    fn default() -> Self {
        Self {
            waiting: BTreeMap::new(),
            silent: Vec::new(),
            last: None,
            asked: None,
            armed: UNARMED,
        }
    }
}

impl ExternalRecheck {
    /// Marks the outstanding request as stale if it is for this session.
    pub(super) fn discard_answer(&mut self, key: SessionKey) {
        if let Some(asked) = self.asked.as_mut().filter(|asked| asked.session == key) {
            asked.is_discarded = true;
        }
    }

    fn add(&mut self, key: SessionKey, since: u64) {
        let known = self.waiting.entry(key).or_insert(since);
        *known = since.min(*known);
    }

    /// Dequeues in round-robin order, so that frequent policy changes starve no session.
    fn take_next(&mut self) -> Option<(SessionKey, u64)> {
        let after = self.last.map_or(Bound::Unbounded, Bound::Excluded);
        let next = self.waiting.range((after, Bound::Unbounded)).next();
        let (key, _) = next.or_else(|| self.waiting.iter().next())?;
        let key = *key;
        self.last = Some(key);
        self.waiting.remove_entry(&key)
    }
}

impl Engine {
    /// Queues a session for a recheck by the external authorizer.
    pub(super) fn leave_to_others(
        &mut self,
        key: SessionKey,
        since: u64,
        now: Instant,
        out: &mut Outputs,
    ) {
        self.recheck.external.add(key, since);
        self.ask_about_next(now, out);
    }

    /// Handles the timer: retries inconclusive rechecks and continues with the queue.
    pub(crate) fn ask_again(&mut self, now: Instant, out: &mut Outputs) {
        if now < self.recheck.external.armed {
            // Stale timer entry.
            return;
        }
        self.recheck.external.armed = UNARMED;
        for (key, since) in core::mem::take(&mut self.recheck.external.silent) {
            self.recheck.external.add(key, since);
        }
        self.ask_about_next(now, out);
    }

    /// Sends the request for the next session, unless one is outstanding.
    fn ask_about_next(&mut self, now: Instant, out: &mut Outputs) {
        let mut looked_at = 0;
        while self.recheck.external.asked.is_none() && now < self.recheck.external.armed {
            if looked_at >= REVIEWS_PER_TURN_MAX {
                return self.arm_external_recheck(now);
            }
            let Some((key, since)) = self.recheck.external.take_next() else {
                return;
            };
            let session = self.clients.sessions.get(key);
            looked_at += 1 + session.map_or(0, |session| session.subscriptions.as_slice().len());
            self.recheck.external.asked = self.ask_about(key, since, now, out);
        }
    }

    /// Requests decisions on a session's undecided subscriptions and will, if it has any.
    fn ask_about(
        &mut self,
        key: SessionKey,
        since: u64,
        now: Instant,
        out: &mut Outputs,
    ) -> Option<Asked> {
        let mut things = self.check_held(key, since, now).open;
        let clients = &mut self.clients;
        let connection = clients.sessions.get(key)?.connection?;
        let whose = (connection, clients.connections.get(connection)?.peer);
        // Skip what is cached as allowed, from a recent packet or a partly answered recheck.
        let cache = clients.authorizer.cache_mut();
        let mut known = |request: &AclRequest| cache.find(whose, &request.intent(), now);
        things.retain(|(_, request)| known(request) != Some(Permission::Allow));
        if things.is_empty() {
            return None;
        }
        let question = ControlOutput::Authorize {
            connection,
            asker: clients.asker(key)?,
            wishes: things.iter().map(|(_, request)| request.clone()).collect(),
            occasion: AclTrigger::Review,
        };
        clients.counters.client_authorize += 1;
        out.control(question);
        Some(Asked {
            session: key,
            connection,
            since,
            by: clients.authorizer.version(),
            things,
            is_discarded: false,
        })
    }

    /// Applies the reply to a recheck and sends the next request.
    pub(crate) fn handle_recheck(
        &mut self,
        connection: ConnectionKey,
        verdicts: &[Permission],
        until: Instant,
        now: Instant,
        out: &mut Outputs,
    ) {
        let asked = &mut self.recheck.external.asked;
        if let Some(asked) = asked.take_if(|asked| asked.connection == connection) {
            if !asked.is_discarded {
                self.apply(asked, verdicts, until, now, out);
            }
            self.ask_about_next(now, out);
        }
    }

    /// Revokes what the reply denies. A client that has disconnected is checked when it resumes.
    fn apply(
        &mut self,
        asked: Asked,
        verdicts: &[Permission],
        until: Instant,
        now: Instant,
        out: &mut Outputs,
    ) -> Option<()> {
        let (key, clients) = (asked.session, &mut self.clients);
        let peer = clients.connections.get(asked.connection)?.peer;
        let whose = (asked.connection, peer);
        let client = clients.asker(key)?;
        let verdicts = verdicts.iter().chain(iter::repeat(&Permission::Undecided));
        let (mut lost, mut is_open) = (Vec::new(), false);
        for ((thing, request), verdict) in asked.things.into_iter().zip(verdicts) {
            let intent = request.intent();
            // The authorization sources may have changed since the request.
            let authorizer = &mut clients.authorizer;
            let counts = authorizer.is_current(asked.by, &client.who(), iter::once(intent));
            if *verdict == Permission::Undecided || !counts {
                is_open = true;
                continue;
            }
            let cache = authorizer.cache_mut();
            cache.note(whose, &intent, *verdict, until, now);
            if *verdict != Permission::Allow {
                lost.push((thing, request));
            }
        }
        // The subscription ID may have been reused, or the will replaced.
        lost.retain(|(thing, request)| {
            self.request_for(key, *thing, now).as_ref() == Some(request)
        });
        self.take_away(key, &lost, out);
        if is_open {
            self.recheck.external.silent.push((key, asked.since));
            self.arm_external_recheck(now + SILENCE);
        }
        Some(())
    }

    fn arm_external_recheck(&mut self, at: Instant) {
        if at < self.recheck.external.armed {
            self.recheck.external.armed = at;
            let token = TimerId::ExternalRecheck.to_bits();
            self.clients.wheel.schedule(at, token);
        }
    }
}
