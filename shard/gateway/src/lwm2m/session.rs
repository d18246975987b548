//! A registration or a bootstrap, with its commands and reports.

use serde_json::{Map, Value as Json, json};
use wire_coap::lwm2m::Path;
use wire_coap::{Code, Message, option};
use wire_message::Instant;

use super::command::{Command, Subject, Target, provisioning};
use super::exchanges::Exchanges;
use super::registration::Registration;
use super::reports::{Channel, Reports};
use super::{Bootstrap, Lwm2m};
use crate::CommandError;
use crate::coap::reply::response;
use crate::upstream::BrokerAck;

/// A registration or a bootstrap, which lasts as long as its MQTT connection.
pub(super) struct Session {
    pub(super) registration: Registration,
    pub(super) is_bootstrap: bool,
    /// The request that began it, until the broker has accepted the device.
    pub(super) request: Option<Box<Message>>,
    pub(super) exchanges: Exchanges,
    pub(super) reports: Reports,
    pub(super) ends_at: Instant,
}

impl Session {
    /// Reports the device, queues the gateway's own commands, and returns the response to the
    /// device.
    pub(super) fn accept(&mut self, settings: &Lwm2m, now: Instant) -> Message {
        let registration = &self.registration;
        let mut commands = Vec::new();
        let (answer, report) = if self.is_bootstrap {
            if let Some(Bootstrap::Server { uri, lifetime_s }) = &settings.bootstrap {
                commands.extend(provisioning(uri, *lifetime_s));
            }
            (
                response(Code::CHANGED),
                json!({"msgType": "bootstrap", "data": registration.arguments()}),
            )
        } else {
            let observe = |path| json!({"msgType": "observe", "is_auto_observe": true, "data": {"path": path}});
            commands.extend(
                registration
                    .objects()
                    .filter(|_| settings.auto_observe)
                    .map(observe),
            );
            let mut answer = response(Code::CREATED);
            answer.add(option::LOCATION_PATH, "rd");
            answer.add(option::LOCATION_PATH, registration.location());
            (
                answer,
                json!({"msgType": "register", "data": registration.data()}),
            )
        };
        self.reports.push(Channel::Register, &report);
        for json in commands {
            if let Err((subject, code, cause)) = self.enqueue(json, BrokerAck::default(), settings)
            {
                self.reports.refusal(&subject, code, &cause, now);
            }
        }
        answer
    }

    /// Parses and queues a command. Those of QoS 1 and 2 are exempt from the queue limit, because
    /// Receive Maximum bounds them.
    pub(super) fn enqueue(
        &mut self,
        json: Json,
        broker_ack: BrokerAck,
        settings: &Lwm2m,
    ) -> Result<(), (Subject, Code, String)> {
        let target = Target {
            registration: &self.registration,
            objects: &settings.objects,
            is_bootstrap: self.is_bootstrap,
        };
        let command = Command::parse(json, target)
            .map_err(|(subject, cause)| (subject, Code::BAD_REQUEST, cause))?;
        if self.exchanges.is_full() && !broker_ack.is_expected() {
            return Err((
                command.subject,
                Code::SERVICE_UNAVAILABLE,
                "too many commands are waiting".to_owned(),
            ));
        }
        self.exchanges.push(Command {
            broker_ack,
            ..command
        });
        Ok(())
    }

    pub(super) fn lookup(&self, arguments: &Map<String, Json>) -> Result<Json, CommandError> {
        let argument = |name| {
            arguments
                .get(name)
                .and_then(Json::as_str)
                .ok_or_else(|| CommandError::Invalid(format!("{name} is missing")))
        };
        let (action, text) = (argument("action")?, argument("path")?);
        let path = text
            .parse::<Path>()
            .map_err(|error| CommandError::Invalid(error.to_string()))?;
        let mut result = self
            .reports
            .lookup(action, path)
            .unwrap_or_else(|| json!({"code": "6.01", "codeMsg": "reply_not_received"}));
        result["clientid"] = (*self.registration.endpoint).into();
        result["action"] = action.into();
        result["path"] = text.into();
        Ok(result)
    }
}
