//! The part of a recheck that the policy defers to the control plane, which is asked about one client at a time.
//!
//! So a change that affects a million subscriptions loads the backend over minutes, and requests for new packets do not wait
//! behind it. A subscription delivers until it is denied. A backend does not announce changes, so it is asked again
//! about what it has denied.

use core::iter;
use core::ops::Bound;
use std::collections::BTreeMap;

use wire_message::Instant;

use super::{Entitlement, RecheckHandler, RecheckVerdict};
use crate::access::{AclRequest, DeferringPolicy, Permission};
use crate::clients::{TimerId, UNARMED};
use crate::interface::{AclTrigger, ControlOutput, Outputs};
use crate::key::{ConnectionKey, SessionKey};
use crate::limits::{RECHECK_RETRY_INTERVAL, RECHECKS_PER_TURN_MAX};

/// The sessions whose recheck waits for the control plane, each at most once.
#[derive(Debug)]
pub(super) struct ExternalRecheck {
    /// Queued sessions, with the policy version that each was last checked against.
    waiting: BTreeMap<SessionKey, u64>,
    /// Sessions with an inconclusive reply or a denial. They are queued again after [`RECHECK_RETRY_INTERVAL`].
    inconclusive: Vec<(SessionKey, u64)>,
    /// The round-robin cursor.
    last: Option<SessionKey>,
    outstanding: Option<RecheckRequest>,
    /// When the next timer fires, if one is armed.
    armed: Instant,
}

/// The outstanding request to the control plane.
#[derive(Debug)]
pub(super) struct RecheckRequest {
    session: SessionKey,
    connection: ConnectionKey,
    since: u64,
    /// The policy that deferred the decision.
    by: DeferringPolicy,
    entitlements: Vec<(Entitlement, AclRequest)>,
    /// The client's identity has changed, so the reply is ignored and the recheck repeated.
    is_discarded: bool,
}

/// The result of an external recheck.
pub(super) struct ExternalResult {
    pub(super) session: SessionKey,
    pub(super) verdict: RecheckVerdict,
    /// The policy version to recheck from, if the reply was inconclusive or has a denial.
    pub(super) retry_since: Option<u64>,
}

impl Default for ExternalRecheck {
    fn default() -> Self {
        Self {
            waiting: BTreeMap::new(),
            inconclusive: Vec::new(),
            last: None,
            outstanding: None,
            armed: UNARMED,
        }
    }
}

impl ExternalRecheck {
    /// Marks the outstanding request as stale if it is for this session.
    pub(super) fn invalidate_request(&mut self, key: SessionKey) {
        if let Some(outstanding) = self
            .outstanding
            .as_mut()
            .filter(|outstanding| outstanding.session == key)
        {
            outstanding.is_discarded = true;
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

    /// Takes the outstanding request if it is for this connection.
    pub(super) fn take_request(&mut self, connection: ConnectionKey) -> Option<RecheckRequest> {
        self.outstanding.take_if(|it| it.connection == connection)
    }
}

impl RecheckHandler<'_> {
    /// Queues a session for a recheck by the external authorizer.
    pub(super) fn defer(&mut self, key: SessionKey, since: u64, now: Instant, out: &mut Outputs) {
        self.recheck.external.add(key, since);
        self.send_next_recheck(now, out);
    }

    /// Handles the timer: retries inconclusive rechecks and continues with the queue.
    pub(crate) fn external_timer(&mut self, now: Instant, out: &mut Outputs) {
        if now < self.recheck.external.armed {
            // Stale timer entry.
            return;
        }
        self.recheck.external.armed = UNARMED;
        for (key, since) in core::mem::take(&mut self.recheck.external.inconclusive) {
            self.recheck.external.add(key, since);
        }
        self.send_next_recheck(now, out);
    }

    /// Sends the request for the next session, unless one is outstanding.
    pub(super) fn send_next_recheck(&mut self, now: Instant, out: &mut Outputs) {
        let mut visited = 0;
        while self.recheck.external.outstanding.is_none() && now < self.recheck.external.armed {
            if visited >= RECHECKS_PER_TURN_MAX {
                return self.arm_external_recheck(now);
            }
            let Some((key, since)) = self.recheck.external.take_next() else {
                return;
            };
            let session = self.clients.sessions.get(key);
            visited += 1 + session.map_or(0, |session| session.subscriptions.as_slice().len());
            self.recheck.external.outstanding = self.send_recheck(key, since, now, out);
        }
    }

    /// Requests decisions on a session's undecided subscriptions and will, if it has any.
    fn send_recheck(
        &mut self,
        key: SessionKey,
        since: u64,
        now: Instant,
        out: &mut Outputs,
    ) -> Option<RecheckRequest> {
        let mut entitlements = self.recheck_entitlements(key, since, now).undecided;
        let clients = &mut *self.clients;
        let connection = clients.sessions.get(key)?.connection?;
        let cache_key = (connection, clients.connections.get(connection)?.peer);
        // Skip what is cached as allowed, from a recent packet or a partly answered recheck.
        let cache = clients.authorizer.cache_mut();
        let mut known = |request: &AclRequest| cache.find(cache_key, &request.intent(), now);
        let filtered = &clients.filtered;
        entitlements.retain(|(entitlement, request)| {
            matches!(entitlement, Entitlement::Subscription(id) if filtered.is_denied(key, *id))
                || known(request) != Some(Permission::Allow)
        });
        if entitlements.is_empty() {
            return None;
        }
        let output = ControlOutput::Authorize {
            connection,
            principal: clients.principal(key)?,
            requests: entitlements
                .iter()
                .map(|(_, request)| request.clone())
                .collect(),
            trigger: AclTrigger::Recheck,
        };
        clients.counters.client_authorize += 1;
        out.control(output);
        Some(RecheckRequest {
            session: key,
            connection,
            since,
            by: clients.authorizer.version(),
            entitlements,
            is_discarded: false,
        })
    }

    /// Caches a reply and returns its verdict. A client that has disconnected is checked when it resumes.
    pub(super) fn evaluate_reply(
        &mut self,
        outstanding: RecheckRequest,
        verdicts: &[Permission],
        until: Instant,
        now: Instant,
    ) -> Option<ExternalResult> {
        if outstanding.is_discarded {
            return None;
        }
        let (key, clients) = (outstanding.session, &mut *self.clients);
        let peer = clients.connections.get(outstanding.connection)?.peer;
        let cache_key = (outstanding.connection, peer);
        let client = clients.principal(key)?;
        let verdicts = verdicts.iter().chain(iter::repeat(&Permission::Undecided));
        let (mut denied, mut allowed, mut is_inconclusive) = (Vec::new(), Vec::new(), false);
        for ((entitlement, request), verdict) in outstanding.entitlements.into_iter().zip(verdicts)
        {
            let action = request.intent();
            // The authorization sources may have changed since the request.
            let authorizer = &mut clients.authorizer;
            let is_current =
                authorizer.is_current(outstanding.by, &client.principal(), iter::once(action));
            if *verdict == Permission::Undecided || !is_current {
                is_inconclusive = true;
                continue;
            }
            let cache = authorizer.cache_mut();
            cache.note(cache_key, &action, *verdict, until, now);
            if *verdict != Permission::Allow {
                denied.push((entitlement, request));
            } else if let Entitlement::Subscription(id) = entitlement
                && clients.filtered.is_denied(key, id)
            {
                allowed.push((id, request));
            }
        }
        // The subscription ID may have been reused, or the will replaced.
        denied.retain(|(entitlement, request)| {
            self.request_for(key, *entitlement, now).as_ref() == Some(request)
        });
        let mut verdict = RecheckVerdict {
            denied,
            ..RecheckVerdict::default()
        };
        if !allowed.is_empty() {
            // The policy may deny them by now, whatever the backend says.
            let open = self
                .recheck_entitlements(key, outstanding.since, now)
                .undecided;
            allowed.retain(|(id, request)| {
                open.contains(&(Entitlement::Subscription(*id), request.clone()))
            });
            verdict
                .allowed
                .extend(allowed.into_iter().map(|(id, _)| id));
        }
        let retry_since = if is_inconclusive {
            Some(outstanding.since)
        } else {
            (!verdict.denied.is_empty()).then_some(outstanding.by.acl_version)
        };
        Some(ExternalResult {
            session: key,
            verdict,
            retry_since,
        })
    }

    /// Schedules another attempt after an inconclusive reply or a denial.
    pub(super) fn retry_later(&mut self, key: SessionKey, since: u64, now: Instant) {
        self.recheck.external.inconclusive.push((key, since));
        self.arm_external_recheck(now + RECHECK_RETRY_INTERVAL);
    }

    fn arm_external_recheck(&mut self, at: Instant) {
        if at < self.recheck.external.armed {
            self.recheck.external.armed = at;
            self.clients.timers.schedule(at, TimerId::ExternalRecheck);
        }
    }
}
