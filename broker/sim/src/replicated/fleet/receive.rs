//! What a script learns from the broker's packets.

use wire_message::{Instant, Qos};
use wire_mqtt::ReasonCode;

use super::{Request, Script};
use crate::client::{Arrival, Event};
use crate::history::{PublishId, SessionId, WillState};
use crate::known_fault::KnownFault;
use crate::replicated::context::SESSION_WAIT;
use crate::replicated::faults::Trigger;
use crate::replicated::node_client::Environment;
use crate::violation::{Checked, ensure};

impl Script {
    /// Handles an event of a client that `had` a session before it read this.
    pub(super) fn handle(
        &mut self,
        event: Event,
        had: Option<SessionId>,
        environment: &mut Environment<'_>,
    ) -> Checked {
        match event {
            Event::Accepted(id) => self.accepted(id, environment)?,
            Event::Connected { is_present } => {
                self.connected(is_present, had, environment)?;
                self.leaving_member_connected(is_present, environment);
            }
            Event::Delivered(arrival) => self.delivered(&arrival, environment)?,
            Event::Disconnected(_) | Event::Refused(_) => {}
            Event::Finished(..) => self.connection.progress_at = environment.context.now,
            Event::Pong => self.answered(false, environment),
            Event::Released(_) => {
                let host = self.client.host();
                environment.schedule.observe(Trigger::Pubrel, host);
            }
            Event::Subscribed { has_failed } | Event::Unsubscribed { has_failed } => {
                self.answered(has_failed, environment);
            }
        }
        Ok(())
    }

    fn accepted(&mut self, id: PublishId, environment: &mut Environment<'_>) -> Checked {
        let (context, host) = (&mut *environment.context, self.client.host());
        let message = context.history.message(id);
        let sent_at = message.since;
        if message.qos == Qos::ExactlyOnce {
            environment.schedule.observe(Trigger::Pubrec, host);
            environment
                .schedule
                .observe_start(Trigger::Pubrel, host, context);
        } else {
            environment.schedule.observe(Trigger::Puback, host);
        }
        self.connection.progress_at = context.now;
        self.probes = self.probes.saturating_sub(1);
        if self.connection.will.is_some() && self.has_current_leader(environment) {
            self.renew(sent_at, environment);
        }
        let publisher = (self.client.partition(), self.expiry_s > 0);
        environment
            .oracle
            .acknowledged(id, publisher, environment.context)
    }

    /// Whether the connection's leader is still current. A successor may have started the expiry and published the will.
    fn has_current_leader(&self, environment: &Environment<'_>) -> bool {
        self.client.leader_in(environment.consensus.map()) == self.client.leader
    }

    /// Tells the oracle that the session had this connection at `at` or later.
    fn renew(&self, at: Instant, environment: &mut Environment<'_>) {
        let (oracle, session) = (&mut *environment.oracle, self.client.session);
        oracle.renew_session(
            session.expect("it is connected"),
            at,
            self.connection.expiry_s,
            environment.context,
        );
        if let Some(will) = self.connection.will {
            oracle.renew_will(
                will,
                self.client.host(),
                at,
                &mut environment.context.history,
            );
        }
    }

    fn connected(
        &mut self,
        is_present: bool,
        had: Option<SessionId>,
        environment: &mut Environment<'_>,
    ) -> Checked {
        let (context, host) = (&mut *environment.context, self.client.host());
        let (_, sent_at) = self.connection.request.take().expect("CONNECT was sent");
        self.connection.connected_at = Some(context.now);
        self.connection.progress_at = context.now;
        self.discards_session = false;
        if let Some((will, leader)) = self.withdrawal.take()
            && self.client.leader == Some(leader)
        {
            context.history.set_will(will, WillState::Withdrawn);
            context.stats.withdrawn_wills += 1;
        }
        context.stats.proxied += u64::from(host != self.client.node().node);
        if let Some(had) = had {
            let has_returned = is_present && !context.history.session(had).is_stored;
            let is_discarded = ensure(!has_returned, "session", || {
                format!(
                    "{} finds a session from before its clean start",
                    self.client.id
                )
            });
            if self.was_admitted_late {
                let fault = KnownFault::CleanStartKeepsStoredSession;
                context.findings.record(fault, is_discarded);
            } else if !self.has_unanswered_connect {
                // Otherwise that CONNECT may have begun the session, and `unsolicited` would show an older one.
                is_discarded?;
            }
            let oracle = &environment.oracle;
            oracle.connected(had, is_present, self.has_unanswered_connect, context)?;
        }
        let is_late = context.now.since(sent_at) >= SESSION_WAIT;
        self.was_admitted_late = self.connection.expiry_s == 0 && is_late;
        if self.connection.expiry_s == 0 && !is_late {
            self.client.stored = None;
        }
        for message in self
            .client
            .outbound
            .values()
            .map(|it| context.history.message(*it))
        {
            let is_qos2 = message.qos == Qos::ExactlyOnce && message.delay_s.is_none();
            context.stats.qos2_repeats += u64::from(is_qos2 && message.acknowledged.is_none());
        }
        if self.connection.expiry_s > 0 {
            self.renew(sent_at, environment);
            environment.schedule.observe(Trigger::Connack, host);
        }
        Ok(())
    }

    fn delivered(&mut self, arrival: &Arrival, environment: &mut Environment<'_>) -> Checked {
        let (context, id) = (&mut *environment.context, arrival.message);
        let (id, session) = id.zip(self.client.session).expect("no payload is empty");
        environment
            .schedule
            .observe(Trigger::Delivery, self.client.host());
        if let Some(withheld) = &mut self.withheld {
            withheld.push(id);
            return Ok(());
        }
        if let Some(due) = self.client.next_due() {
            self.client
                .acknowledge(due, ReasonCode::Success, &mut context.recorder());
        }
        if self.is_member() {
            context.stats.group_qos2 += u64::from(arrival.qos == Qos::ExactlyOnce);
            return Ok(());
        }
        let unsubscribing = match self.connection.request {
            Some((Request::Unsubscribe(filter), _)) => Some(filter),
            _ => None,
        };
        if Some(context.history.message(id).since) <= self.connection.connected_at {
            return Ok(());
        }
        environment
            .oracle
            .confirm(session, &arrival.topic, unsubscribing, context)
    }

    /// Handles SUBACK, UNSUBACK or PINGRESP.
    fn answered(&mut self, has_failed: bool, environment: &mut Environment<'_>) {
        let (request, sent_at) = self.connection.request.take().expect("a request was sent");
        let is_stored = self.connection.expiry_s > 0;
        if is_stored && self.has_current_leader(environment) {
            self.renew(sent_at, environment);
        }
        if let Request::Subscribe(filter) = request {
            self.connection.has_subscribed = !has_failed;
            if is_stored && !has_failed {
                let schedule = &mut *environment.schedule;
                schedule.observe(Trigger::Suback, self.client.host());
                schedule.filter_changed(filter);
            }
        }
    }
}
