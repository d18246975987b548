//! One `LwM2M` device: the requests that it makes, and when it can take commands.

mod register;

use std::sync::Arc;

use serde_json::{Map, Value as Json, json};
use wire_coap::lwm2m::{Path, format};
use wire_coap::{Code, Message, option};
use wire_message::Instant;
use wire_mqtt::{Packet, ReasonCode};

use super::command::Target;
use super::exchanges::Handler;
use super::limits::{BODY_BYTES_MAX, REGISTRATION_BYTES_MAX};
use super::registration::Refusal;
use super::reports::{Channel, content};
use super::session::Session;
use super::{Bootstrap, Lwm2m};
use crate::coap::endpoint::{Endpoint, Event};
use crate::coap::reply::{self, code_of, refusal, response};
use crate::upstream::{BrokerAck, Upstream, earliest, is_due, success};
use crate::{CommandError, Context, Translator};

/// The translator of one device.
pub(super) struct Device {
    settings: Arc<Lwm2m>,
    upstream: Upstream,
    endpoint: Endpoint,
    session: Option<Session>,
    /// A registration or bootstrap request that is being authenticated.
    candidate: Option<Box<Message>>,
    heard_at: Instant,
}

impl Translator for Device {
    fn receive(&mut self, bytes: &[u8], context: &mut Context<'_>) {
        if context.is_new_address {
            let Some(request) = reply::first_request(bytes, context) else {
                return;
            };
            if !self.is_addressed_by(&request) {
                return reply::refuse_unknown_peer(&request, Code::NOT_FOUND, context);
            }
            context.rebind();
        }
        self.heard_at = context.now;
        self.upstream.validate(self.settings.validation, context);
        let event = self.endpoint.receive(bytes, context);
        self.handle(event, context);
    }

    fn deliver(&mut self, packet: &Packet<'_>, context: &mut Context<'_>) {
        self.upstream.deliver(packet, context.now);
        self.upstream.validate(self.settings.validation, context);
        if let Packet::Connack(connack) = packet
            && connack.reason.is_error()
        {
            self.end(code_of(connack.reason, Code::CREATED), context);
        } else if let Packet::Suback(suback) = packet {
            self.subscribed(suback.codes.iter().next().unwrap_or_default(), context);
        } else if let Packet::Pubrel(ack) = packet {
            context.mqtt(&Packet::Pubcomp(success(ack.packet_id)));
        } else if let Some(session) = &mut self.session {
            session.reports.deliver(packet, context);
            if let Packet::Publish(publish) = packet {
                let json = serde_json::from_slice(publish.payload).unwrap_or_default();
                let broker_ack = BrokerAck::of(publish);
                if let Err((subject, code, cause)) =
                    session.enqueue(json, broker_ack, &self.settings)
                {
                    session.reports.refusal(&subject, code, &cause, context.now);
                    broker_ack.send(context);
                }
            }
        }
        self.handle(None, context);
    }

    fn authenticated(&mut self, reason: ReasonCode, context: &mut Context<'_>) {
        match self.candidate.take() {
            Some(request) if reason.is_error() => {
                let answer = response(code_of(reason, Code::CREATED));
                self.endpoint.respond(&request, answer, context);
            }
            Some(request) => self.serve(*request, context),
            None => {}
        }
        self.handle(None, context);
    }

    fn disconnected(&mut self, context: &mut Context<'_>) {
        self.upstream = Upstream::default();
        self.end(Code::SERVICE_UNAVAILABLE, context);
    }

    fn recognizes(&self, datagram: &[u8], _: core::net::IpAddr) -> bool {
        Message::decode(datagram).is_ok_and(|request| self.is_addressed_by(&request))
    }

    fn next_timeout(&self) -> Option<Instant> {
        let session = self.session.as_ref().and_then(|one| {
            earliest([
                Some(one.ends_at),
                one.exchanges.next_timeout(),
                one.reports.next_timeout(),
            ])
        });
        earliest([
            session,
            self.upstream.next_timeout(),
            self.endpoint.next_timeout(),
        ])
    }

    fn handle_timeout(&mut self, context: &mut Context<'_>) {
        if is_due(
            self.session.as_ref().map(|session| session.ends_at),
            context.now,
        ) {
            return context.close();
        }
        self.upstream.handle_timeout(context);
        if let Some(mut handler) = self.handler() {
            handler.reports.handle_timeout(context.now);
            handler.handle_timeout(context);
        }
        let event = self.endpoint.handle_timeout(context);
        self.handle(event, context);
    }

    fn describe(&self, fields: &mut Map<String, Json>) {
        if let Some(Session {
            registration,
            exchanges,
            ..
        }) = &self.session
        {
            fields.insert("endpoint_name".to_owned(), (*registration.endpoint).into());
            fields.insert(
                "lifetime".to_owned(),
                registration.lifetime.as_secs().into(),
            );
            fields.insert("queue_mode".to_owned(), registration.is_queue_mode().into());
            fields.insert("queued_commands".to_owned(), exchanges.queued().into());
            fields.insert("object_list".to_owned(), registration.objects().collect());
        }
    }

    fn command(
        &mut self,
        name: &str,
        arguments: &Map<String, Json>,
        context: &mut Context<'_>,
    ) -> Result<Json, CommandError> {
        let session = self
            .session
            .as_mut()
            .ok_or_else(|| CommandError::Invalid("the device is not registered".to_owned()))?;
        let is_disabled = arguments
            .get("enable")
            .is_some_and(|flag| flag == false || flag == "false");
        let operation = match name {
            "lookup" => return session.lookup(arguments),
            "observe" if is_disabled => "cancel-observe",
            "read" | "write" | "observe" | "execute" | "discover" | "create" | "delete"
            | "write-attr" => name,
            _ => return Err(CommandError::Unknown),
        };
        let json = json!({"msgType": operation, "data": arguments});
        session
            .enqueue(json, BrokerAck::default(), &self.settings)
            .map_err(|(_, _, cause)| CommandError::Invalid(cause))?;
        self.handle(None, context);
        Ok(Json::Null)
    }
}

impl Device {
    pub(super) fn new(settings: Arc<Lwm2m>) -> Self {
        Self {
            settings,
            upstream: Upstream::default(),
            endpoint: Endpoint::default(),
            session: None,
            candidate: None,
            heard_at: Instant::ZERO,
        }
    }

    /// Handles an event of the endpoint, if any, and sends what has become possible.
    fn handle(&mut self, event: Option<Event>, context: &mut Context<'_>) {
        match (event, self.handler()) {
            (Some(Event::Request(request)), _) => self.admit(request, context),
            (Some(Event::Response(message)), Some(mut handler)) => {
                handler.response(message, context);
            }
            (Some(Event::Response(message)), None) => {
                self.endpoint.confirm(&message, false, context);
            }
            (Some(Event::Acknowledged(token)), Some(mut handler)) => handler.acknowledged(token),
            (Some(Event::Reset(token)), Some(mut handler)) => {
                handler.abandon(token, "coap_reset", context);
            }
            (Some(Event::TimedOut(Some(token))), Some(mut handler)) => {
                handler.abandon(token, "coap_timeout", context);
            }
            _ => {}
        }
        let is_awake = context.now < self.heard_at + self.settings.queue_window;
        let is_automatic = matches!(self.settings.bootstrap, Some(Bootstrap::Server { .. }));
        let is_over = self.session.as_ref().is_some_and(|one| {
            one.is_bootstrap
                && (one.exchanges.is_finished || (is_automatic && one.exchanges.has_failed))
        });
        if let Some(mut handler) = self.handler()
            && !is_over
            && (is_awake || !handler.target.registration.is_queue_mode())
        {
            handler.start(context);
        }
        if let Some(session) = &mut self.session {
            session.reports.flush(
                &session.registration.endpoint,
                &mut self.upstream,
                &self.settings,
                context,
            );
        }
        if is_over {
            self.end(Code::SERVICE_UNAVAILABLE, context);
        }
        self.endpoint.flush(context);
    }

    /// The command handler; `None` until the broker has accepted the device.
    fn handler(&mut self) -> Option<Handler<'_>> {
        let session = self
            .session
            .as_mut()
            .filter(|session| session.request.is_none())?;
        let target = Target {
            registration: &session.registration,
            objects: &self.settings.objects,
            is_bootstrap: session.is_bootstrap,
        };
        Some(Handler {
            exchanges: &mut session.exchanges,
            endpoint: &mut self.endpoint,
            reports: &mut session.reports,
            block_size_max: self.settings.block_size_max,
            target,
        })
    }

    fn serve(&mut self, request: Message, context: &mut Context<'_>) {
        let is_send = self.upstream.is_open() && request.path().as_deref() == Some(&["dp"]);
        let size_max = if is_send {
            BODY_BYTES_MAX
        } else {
            REGISTRATION_BYTES_MAX
        };
        let Some(request) = self.endpoint.reassemble(request, size_max, context) else {
            return;
        };
        let outcome = match (request.path().unwrap_or_default().as_slice(), request.code) {
            (["rd"], Code::POST) => self.begin(&request, false, context),
            (["bs"], Code::POST) if self.settings.bootstrap.is_some() => {
                self.begin(&request, true, context)
            }
            (["rd", location], Code::POST | Code::PUT) if self.has_location(location) => {
                self.update(&request, context.now)
            }
            (["rd", location], Code::DELETE) if self.has_location(location) => {
                self.end(Code::SERVICE_UNAVAILABLE, context);
                Ok(Some(Code::DELETED))
            }
            (["dp"], Code::POST) => self.send(&request),
            (["rd" | "dp"], _) => Ok(Some(Code::METHOD_NOT_ALLOWED)),
            _ => Ok(Some(Code::NOT_FOUND)),
        };
        let answer = match outcome {
            Ok(None) => return,
            Ok(Some(code)) => response(code),
            Err((code, cause)) => refusal(code, &cause, context),
        };
        self.endpoint.respond(&request, answer, context);
    }

    fn update(&mut self, request: &Message, now: Instant) -> Result<Option<Code>, Refusal> {
        if let Some(session) = &mut self.session {
            session.registration = session.registration.updated(request, &self.settings)?;
            session.ends_at = now + session.registration.lifetime;
            if self.settings.publish_every_update || !request.payload.is_empty() {
                session.reports.push(
                    Channel::Update,
                    &json!({"msgType": "update", "data": session.registration.data()}),
                );
            }
        }
        Ok(Some(Code::CHANGED))
    }

    /// The Send operation of version 1.1.
    fn send(&mut self, request: &Message) -> Result<Option<Code>, Refusal> {
        let Some(handler) = self
            .handler()
            .filter(|handler| !handler.target.is_bootstrap)
        else {
            return Err((Code::NOT_FOUND, "the device is not registered".to_owned()));
        };
        if !matches!(
            request.uint(option::CONTENT_FORMAT),
            Some(format::SENML_JSON | format::SENML_CBOR)
        ) {
            return Err((
                Code::UNSUPPORTED_CONTENT_FORMAT,
                "expected SenML JSON or CBOR".to_owned(),
            ));
        }
        if handler.reports.is_full() {
            return Ok(Some(Code::SERVICE_UNAVAILABLE));
        }
        let content = content(request, Path::default(), handler.target.objects)
            .map_err(|cause| (Code::BAD_REQUEST, cause))?;
        handler.reports.push(
            Channel::Notify,
            &json!({"msgType": "send", "data": {"content": content}}),
        );
        Ok(Some(Code::CHANGED))
    }

    /// Ends the session. `code` answers the request that began it, if that still waits.
    fn end(&mut self, code: Code, context: &mut Context<'_>) {
        self.upstream.disconnect(context);
        self.endpoint.clear();
        if let Some(request) = self.session.take().and_then(|session| session.request) {
            self.endpoint.respond(&request, response(code), context);
        }
    }

    fn is_addressed_by(&self, request: &Message) -> bool {
        matches!(request.path().as_deref(), Some(["rd", location]) if self.has_location(location))
    }

    fn has_location(&self, location: &str) -> bool {
        self.session
            .as_ref()
            .is_some_and(|one| !one.is_bootstrap && one.registration.has_location(location))
    }
}
