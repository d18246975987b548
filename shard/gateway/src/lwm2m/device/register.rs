//! The beginning of a registration or a bootstrap: authentication, the MQTT connection and the answer.

use wire_coap::{Block, Code, Message, option};
use wire_mqtt::{Connect, FilterRequest, ReasonCode, Version};

use super::Device;
use crate::Context;
use crate::coap::reply::{code_of, refusal, response};
use crate::lwm2m::exchanges::Exchanges;
use crate::lwm2m::limits::{BODY_BYTES_MAX, BOOTSTRAP_TIME};
use crate::lwm2m::registration::{Refusal, Registration, endpoint_name};
use crate::lwm2m::reports::Reports;
use crate::lwm2m::session::Session;
use crate::upstream;

impl Device {
    /// Serves a request. It is authenticated before it ends a session or begins a block-wise transfer.
    pub(super) fn admit(&mut self, mut request: Message, context: &mut Context<'_>) {
        let begins = request.code == Code::POST
            && match request.path().as_deref() {
                Some(["rd"]) => true,
                Some(["bs"]) => self.settings.bootstrap.is_some(),
                _ => false,
            };
        if !begins && self.session.is_none() {
            // It will be refused, so its body is not collected.
            request.remove(option::BLOCK1);
        }
        let block = request.uint(option::BLOCK1).and_then(Block::from_value);
        let is_first = block.is_none_or(|block| block.offset() == 0);
        let has_effect = self.session.is_some() || block.is_some_and(|block| block.more);
        if !(begins && is_first && has_effect) {
            return self.serve(request, context);
        }
        let asked = endpoint_name(&request, context.identity, &self.settings).and_then(|name| {
            let is_valid = upstream::authenticate(&connect(name, &request), context);
            is_valid.then_some(()).ok_or_else(invalid_username)
        });
        if let Err((code, cause)) = asked {
            context.report_refusal(&cause);
            let answer = refusal(code, &cause, context);
            self.endpoint.respond(&request, answer, context);
        } else if let Some(former) = self.candidate.replace(Box::new(request)) {
            let answer = response(Code::SERVICE_UNAVAILABLE);
            self.endpoint.respond(&former, answer, context);
        }
    }

    /// Opens the MQTT connection for a registration or a bootstrap. The answer waits for SUBACK.
    pub(super) fn begin(
        &mut self,
        request: &Message,
        is_bootstrap: bool,
        context: &mut Context<'_>,
    ) -> Result<Option<Code>, Refusal> {
        self.open_session(request, is_bootstrap, context)
            .inspect_err(|(_, cause)| context.report_refusal(cause))
    }

    fn open_session(
        &mut self,
        request: &Message,
        is_bootstrap: bool,
        context: &mut Context<'_>,
    ) -> Result<Option<Code>, Refusal> {
        let name = endpoint_name(request, context.identity, &self.settings)?;
        let registration = Registration::new(name, request, context.random(), &self.settings)?;
        // Base64 makes a command a third larger than its body.
        let size_max = BODY_BYTES_MAX / 2 * 3;
        if !self
            .upstream
            .connect(connect(name, request), size_max, context)
        {
            return Err(invalid_username());
        }
        let filter = self.settings.command.of(name);
        upstream::subscribe(
            self.upstream.next_id(),
            FilterRequest::new(&filter, self.settings.command.qos),
            None,
            context,
        );
        self.endpoint.clear();
        self.session = Some(Session {
            ends_at: context.now
                + if is_bootstrap {
                    BOOTSTRAP_TIME
                } else {
                    registration.lifetime
                },
            registration,
            is_bootstrap,
            request: Some(Box::new(request.clone())),
            exchanges: Exchanges::default(),
            reports: Reports::default(),
        });
        Ok(None)
    }

    /// Answers the request that began the session. A device that could get no commands is refused.
    pub(super) fn subscribed(&mut self, reason: ReasonCode, context: &mut Context<'_>) {
        if reason == ReasonCode::NotAuthorized {
            return self.end(Code::FORBIDDEN, context);
        } else if reason.is_error() {
            return self.end(code_of(reason, Code::CREATED), context);
        }
        if let Some(session) = &mut self.session
            && let Some(request) = session.request.take()
        {
            let answer = session.accept(&self.settings, context.now);
            self.endpoint.respond(&request, answer, context);
        }
    }
}

fn connect<'a>(endpoint_name: &'a str, request: &'a Message) -> Connect<'a> {
    Connect {
        username: request.query("username").or(request.query("imei")),
        password: request.query("password").map(str::as_bytes),
        ..Connect::new(Version::V5, endpoint_name)
    }
}

fn invalid_username() -> Refusal {
    (Code::BAD_REQUEST, "invalid username".to_owned())
}
