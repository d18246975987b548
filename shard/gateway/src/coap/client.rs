//! One CoAP client: its connection, and its requests, which are served in order.

mod connect;

use std::collections::VecDeque;
use std::sync::Arc;

use wire_coap::{Code, Kind, Message};
use wire_message::{Instant, Qos};
use wire_mqtt::{FilterRequest, Packet, Publish, ReasonCode};

use super::Coap;
use super::endpoint::{Endpoint, Event};
use super::identity::Identity;
use super::limits::{
    IDLE_TIME, OBSERVER_PING_INTERVAL, REQUEST_BYTES_MAX, REQUESTS_MAX, RETAINED_WAIT,
};
use super::reply::{self, code_of, refusal, response};
use super::request::{Awaited, Operation, Refusal};
use super::subscriptions::{Observation, Subscriptions};
use crate::upstream::{self, BrokerAck, Upstream, earliest, is_due, success};
use crate::{Context, Translator};

/// The translator of one client.
pub(super) struct Client {
    settings: Arc<Coap>,
    upstream: Upstream,
    endpoint: Endpoint,
    subscriptions: Subscriptions,
    /// The head is being served.
    requests: VecDeque<(Message, Operation)>,
    awaited: Option<Awaited>,
    identity: Identity,
    heard_at: Instant,
}

impl Translator for Client {
    fn receive(&mut self, bytes: &[u8], context: &mut Context<'_>) {
        if context.is_new_address {
            let Some(request) = reply::first_request(bytes, context) else {
                return;
            };
            if !self.identity.has_token(&request) {
                return reply::refuse_unknown_peer(&request, Code::BAD_REQUEST, context);
            }
            context.rebind();
        }
        self.heard_at = context.now;
        self.upstream.validate(self.settings.validation, context);
        match self.endpoint.receive(bytes, context) {
            Some(Event::Request(request)) => self.admit(request, context),
            Some(Event::Response(message)) => self.endpoint.confirm(&message, false, context),
            Some(Event::Reset(token)) => self.cancel(|one| one.token == token, context),
            Some(Event::Rejected(id)) => self.cancel(|one| one.was_last_sent(id), context),
            Some(Event::Acknowledged(_) | Event::TimedOut(_)) | None => {}
        }
        self.serve(context);
    }

    fn deliver(&mut self, packet: &Packet<'_>, context: &mut Context<'_>) {
        self.upstream.deliver(packet, context.now);
        self.upstream.validate(self.settings.validation, context);
        match (packet, self.awaited) {
            (Packet::Connack(connack), Some(Awaited::Connack)) => {
                self.connected(connack.reason, context);
            }
            (Packet::Pubrec(ack), _) if !ack.reason.is_error() => {
                context.mqtt(&Packet::Pubrel(success(ack.packet_id)));
            }
            (
                Packet::Puback(ack) | Packet::Pubrec(ack) | Packet::Pubcomp(ack),
                Some(Awaited::Ack(id)),
            ) if ack.packet_id == id => {
                self.finish(response(code_of(ack.reason, Code::CHANGED)), context);
            }
            (Packet::Suback(suback), Some(Awaited::Suback(id))) => {
                let reason = suback.codes.iter().next();
                self.subscribed(id, reason.unwrap_or(ReasonCode::UnspecifiedError), context);
            }
            (Packet::Publish(publish), Some(Awaited::Retained(id, _)))
                if publish.retain
                    && publish
                        .properties
                        .subscription_ids
                        .iter()
                        .any(|one| one == id) =>
            {
                BrokerAck::of(publish).send(context);
                self.finish_read(Some(publish.payload), context);
            }
            (Packet::Publish(publish), _) => {
                self.subscriptions
                    .notify(publish, &mut self.endpoint, &self.settings, context);
            }
            (Packet::Pubrel(ack), _) => {
                context.mqtt(&Packet::Pubcomp(success(ack.packet_id)));
            }
            (Packet::Disconnect(disconnect), _) => {
                let code = code_of(disconnect.reason, Code::SERVICE_UNAVAILABLE);
                self.finish(response(code), context);
                // The next request must not go to the connection that is ending.
                self.upstream.disconnect(context);
                self.lose_connection(code, context);
            }
            _ => {}
        }
        self.serve(context);
    }

    fn authenticated(&mut self, reason: ReasonCode, context: &mut Context<'_>) {
        if self.awaited == Some(Awaited::Authentication) {
            self.replace_connection(reason, context);
            self.serve(context);
        }
    }

    fn disconnected(&mut self, context: &mut Context<'_>) {
        self.upstream = Upstream::default();
        while !self.requests.is_empty() {
            self.finish(response(Code::SERVICE_UNAVAILABLE), context);
        }
        self.lose_connection(Code::SERVICE_UNAVAILABLE, context);
        self.endpoint.flush(context);
    }

    fn recognizes(&self, datagram: &[u8], _: core::net::IpAddr) -> bool {
        Message::decode(datagram).is_ok_and(|request| self.identity.has_token(&request))
    }

    fn next_timeout(&self) -> Option<Instant> {
        let timeouts = [
            self.upstream.next_timeout(),
            self.endpoint.next_timeout(),
            self.subscriptions.next_timeout(),
        ];
        earliest([
            earliest(timeouts),
            self.retained_deadline(),
            Some(self.idle_deadline()),
        ])
    }

    fn handle_timeout(&mut self, context: &mut Context<'_>) {
        let is_lost = self.endpoint.handle_timeout(context).is_some();
        let is_silent = self.idle_deadline() <= context.now;
        if is_lost {
            return context.close();
        } else if is_silent && self.identity.token.is_some() {
            self.end_observations(Kind::NonConfirmable, Code::SERVICE_UNAVAILABLE, context);
            self.endpoint.flush(context);
            return context.close();
        } else if is_silent && self.subscriptions.is_empty() {
            self.upstream.disconnect(context);
            return context.close();
        } else if is_silent {
            self.heard_at = context.now;
            self.endpoint.ping(context);
        }
        self.upstream.handle_timeout(context);
        self.subscriptions.handle_timeout(&self.endpoint, context);
        if is_due(self.retained_deadline(), context.now) {
            self.finish_read(None, context);
        }
        self.serve(context);
    }
}

impl Client {
    pub(super) fn new(settings: Arc<Coap>) -> Self {
        Self {
            settings,
            upstream: Upstream::default(),
            endpoint: Endpoint::default(),
            subscriptions: Subscriptions::default(),
            requests: VecDeque::new(),
            awaited: None,
            identity: Identity::default(),
            heard_at: Instant::ZERO,
        }
    }

    /// Parses a request and queues it, or refuses it.
    fn admit(&mut self, request: Message, context: &mut Context<'_>) {
        let bytes = self
            .requests
            .iter()
            .map(|(one, _)| one.encode().len())
            .sum::<usize>();
        let is_full = self.requests.len() == REQUESTS_MAX || bytes >= REQUEST_BYTES_MAX;
        let refused = match Operation::of(&request, &self.settings) {
            Ok(_) if is_full => (Code::SERVICE_UNAVAILABLE, "too many requests are waiting"),
            Ok(operation) => {
                self.requests.reserve_exact(1);
                return self.requests.push_back((request, operation));
            }
            Err(refused) => refused,
        };
        self.refuse(&request, refused, context);
    }

    fn refuse(&mut self, request: &Message, (code, cause): Refusal, context: &mut Context<'_>) {
        let answer = refusal(code, cause, context);
        self.endpoint.respond(request, answer, context);
    }

    /// Starts requests until one must wait for the broker.
    fn serve(&mut self, context: &mut Context<'_>) {
        while self.awaited.is_none()
            && !context.effects.abort
            && let Some((request, operation)) = self.requests.pop_front()
        {
            match self.authenticate(&request, &operation, context) {
                Ok(None) => self.start(request, operation, context),
                Ok(Some(awaited)) => self.wait(awaited, request, operation),
                Err(refused) => {
                    context.report_refusal(refused.1);
                    self.refuse(&request, refused, context);
                }
            }
        }
        while context.effects.abort && !self.requests.is_empty() {
            self.finish(response(Code::SERVICE_UNAVAILABLE), context);
        }
        self.subscriptions
            .resume(&mut self.endpoint, &self.settings, context);
        self.endpoint.flush(context);
    }

    fn start(&mut self, request: Message, operation: Operation, context: &mut Context<'_>) {
        let Some(request) = self
            .endpoint
            .reassemble(request, self.settings.body_size_max, context)
        else {
            return;
        };
        let answer = match &operation {
            Operation::Connect | Operation::Heartbeat => response(Code::CHANGED),
            Operation::Disconnect => {
                self.upstream.disconnect(context);
                self.end_observations(Kind::NonConfirmable, Code::SERVICE_UNAVAILABLE, context);
                response(Code::DELETED)
            }
            Operation::Publish {
                topic,
                qos,
                retain,
                expiry_s,
            } => {
                let mut publish = Publish::new(topic.as_ref(), &request.payload);
                (
                    publish.qos,
                    publish.retain,
                    publish.properties.expiry_interval_s,
                ) = (*qos, *retain, *expiry_s);
                publish.packet_id = (*qos != Qos::AtMostOnce).then(|| self.upstream.next_id());
                match (self.upstream.publish(&publish, context), publish.packet_id) {
                    (false, _) => response(Code::REQUEST_ENTITY_TOO_LARGE),
                    (true, None) => response(Code::CHANGED),
                    (true, Some(id)) => return self.wait(Awaited::Ack(id), request, operation),
                }
            }
            Operation::Cancel(filter) => {
                self.cancel(|one| *one.filter == **filter, context);
                response(Code::NO_CONTENT)
            }
            Operation::Observe(filter, _) if !self.subscriptions.has_room_for(filter) => {
                refusal(Code::TOO_MANY_REQUESTS, "too many observations", context)
            }
            Operation::Observe(filter, qos) => {
                let awaited = self.subscribe(filter, *qos, context);
                return self.wait(awaited, request, operation);
            }
            Operation::Read(filter) => {
                match self
                    .subscriptions
                    .next_block(&request, filter, &self.settings, context.now)
                {
                    Some(block) => block,
                    None if filter.contains(['+', '#']) => response(Code::NOT_FOUND),
                    None => {
                        let qos = self
                            .subscriptions
                            .find(filter)
                            .map_or(Qos::AtMostOnce, |one| one.qos);
                        let awaited = self.subscribe(filter, qos, context);
                        return self.wait(awaited, request, operation);
                    }
                }
            }
        };
        self.endpoint.respond(&request, answer, context);
    }

    fn subscribe(&mut self, filter: &str, qos: Qos, context: &mut Context<'_>) -> Awaited {
        let id = self.subscriptions.id_for(filter);
        upstream::subscribe(
            self.upstream.next_id(),
            FilterRequest::new(filter, qos),
            Some(id),
            context,
        );
        Awaited::Suback(id)
    }

    /// Handles the SUBACK for an Observe request or for a read of the retained message.
    fn subscribed(&mut self, id: u32, reason: ReasonCode, context: &mut Context<'_>) {
        if reason.is_error() {
            self.finish(response(code_of(reason, Code::CONTENT)), context);
        } else if let Some((request, Operation::Observe(filter, qos))) = self.requests.front() {
            let first = self
                .subscriptions
                .observe(request, filter, id, *qos, &self.settings);
            self.finish(first, context);
        } else {
            self.awaited = Some(Awaited::Retained(id, context.now + RETAINED_WAIT));
        }
    }

    /// Responds to a GET with the retained message, or with 4.04 if there is none.
    fn finish_read(&mut self, body: Option<&[u8]>, context: &mut Context<'_>) {
        let mut answer = response(Code::NOT_FOUND);
        if let Some((request, Operation::Read(filter))) = self.requests.front() {
            if self.subscriptions.find(filter).is_none() {
                upstream::unsubscribe(self.upstream.next_id(), filter, context);
            }
            if let Some(body) = body {
                answer = self
                    .subscriptions
                    .respond(request, filter, body, &self.settings, context);
            }
        }
        self.finish(answer, context);
    }

    fn cancel(&mut self, predicate: impl Fn(&Observation) -> bool, context: &mut Context<'_>) {
        if let Some(observation) = self.subscriptions.remove(predicate) {
            self.endpoint.cancel(observation.token, context);
            upstream::unsubscribe(self.upstream.next_id(), &observation.filter, context);
        }
    }

    /// Puts a request back at the head of the queue until the broker's reply arrives.
    fn wait(&mut self, awaited: Awaited, request: Message, operation: Operation) {
        self.awaited = Some(awaited);
        self.requests.push_front((request, operation));
    }

    /// Responds to the request at the head of the queue, and removes it.
    fn finish(&mut self, answer: Message, context: &mut Context<'_>) {
        self.awaited = None;
        if let Some((request, _)) = self.requests.pop_front() {
            self.endpoint.respond(&request, answer, context);
        }
    }

    fn retained_deadline(&self) -> Option<Instant> {
        let Some(Awaited::Retained(_, end)) = self.awaited else {
            return None;
        };
        Some(end)
    }

    fn idle_deadline(&self) -> Instant {
        self.heard_at
            + match self.identity.token {
                Some(_) => self.settings.heartbeat * 3 / 2,
                None if self.subscriptions.is_empty() => IDLE_TIME,
                None => OBSERVER_PING_INTERVAL,
            }
    }
}
