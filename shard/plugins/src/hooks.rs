//! The hooks of a plugin: which fields each sets, and what its result means.

use shard_rules::{
    Client, Context, EvalError, Evaluation, Event, Hook, HookContext, HookInterest, HookMessage,
    Message, Reply, Value, Verdict,
};
use wire_message::{Qos, TopicRef};

use crate::Plugin;
use crate::abi::{Host, Input, checked_topic, field, text};
use crate::instance::Export;
use crate::limits::ARGUMENTS_MAX;
use crate::suspensions::Requester;

/// The return codes of hooks.
const CONTINUE: i32 = 0;
const ALLOW: i32 = 1;
const DENY: i32 = 2;
const SUPERUSER: i32 = 3;

/// The results of SQL functions: what `DATA` holds.
const STRING: i32 = 0;
const JSON: i32 = 1;
const ERROR: i32 = 2;

/// Fuel of an SQL function that counts as one step of the rule's evaluation budget.
const FUEL_PER_STEP: u64 = 100;

/// A client that wants to connect.
#[derive(Clone, Copy)]
pub struct Login<'a> {
    /// The client ID, username and peer address.
    pub client: Client<'a>,
    /// Its password.
    pub password: Option<&'a [u8]>,
    /// Such as `tcp:default`.
    pub listener: &'a str,
    /// The common name in its verified certificate.
    pub common_name: Option<&'a str>,
}

/// What a client wants to do.
#[derive(Clone, Copy, Debug)]
pub struct Request<'a> {
    /// The client ID, username and peer address.
    pub client: Client<'a>,
    /// `publish` or `subscribe`.
    pub action: &'a str,
    /// The topic or the filter.
    pub topic: &'a str,
    /// That of the message or the subscription.
    pub qos: Qos,
    /// Whether the message is to be retained.
    pub retain: bool,
}

/// The decision of an authentication or authorization hook.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// The next hook decides.
    Continue,
    /// Allowed.
    Allow,
    /// Authenticated, and exempt from authorization.
    Superuser,
    /// Denied.
    Deny,
    /// The call failed.
    Failed,
}

impl Plugin {
    /// Calls `on_authenticate`. It waits while another control plane thread calls the plugin.
    pub fn authenticate(&self, cx: &mut HookContext, login: &Login<'_>) -> Access {
        let fill = |input: &mut Input| {
            input.set_client(&login.client);
            input.set(field::LISTENER, login.listener.as_bytes());
            if let Some(password) = login.password {
                input.set(field::PASSWORD, password);
            }
            if let Some(name) = login.common_name {
                input.set(field::COMMON_NAME, name.as_bytes());
            }
        };
        let finish = |code, _: &mut Host| match code {
            SUPERUSER => Ok(Access::Superuser),
            _ => access(code),
        };
        let who = Requester {
            client: &login.client,
            password: login.password.unwrap_or_default(),
        };
        let called = self.invoke(cx, (Export::Authenticate, Some(who)), fill, finish);
        called.unwrap_or(Access::Failed)
    }

    /// Calls `on_authorize`, in the same way.
    pub fn authorize(&self, cx: &mut HookContext, request: &Request<'_>) -> Access {
        let fill = |input: &mut Input| {
            input.set_client(&request.client);
            input.set(field::KIND, request.action.as_bytes());
            input.set_topic(request.topic, request.qos, request.retain);
        };
        let call = (
            Export::Authorize,
            Some(Requester::connected(&request.client)),
        );
        let called = self.invoke(cx, call, fill, |code, _| access(code));
        called.unwrap_or(Access::Failed)
    }

    fn call_function<'a>(
        &self,
        cx: &Context<'a>,
        index: usize,
        arguments: &[Value<'a>],
    ) -> Result<Value<'a>, EvalError> {
        let name = &self.settings.functions[index];
        let failed = |why: &str| EvalError::Format(format!("plugin_call: {name}: {why}").into());
        if arguments.len() > ARGUMENTS_MAX.into() {
            return Err(failed(&format!("more than {ARGUMENTS_MAX} arguments")));
        }
        let mut encoded = Vec::with_capacity(arguments.len());
        for argument in arguments {
            encoded.push(match argument {
                Value::Undefined => None,
                Value::String(bytes) => Some(cx.read(bytes.len()).map(|()| *bytes)?),
                Value::Null
                | Value::Bool(_)
                | Value::Integer(_)
                | Value::Float(_)
                | Value::Array(_)
                | Value::Map(_) => Some(cx.to_json(argument)?),
            });
        }
        let fill = |input: &mut Input| {
            for (field, bytes) in (field::FIRST_ARGUMENT..).zip(encoded) {
                if let Some(bytes) = bytes {
                    input.set(field, bytes);
                }
            }
        };
        let finish = |code, host: &mut Host| {
            let data = host.take_written(field::DATA).unwrap_or_default();
            // So that a FOREACH can't multiply the fuel without bound.
            let steps = (self.settings.fuel - host.fuel_left) / FUEL_PER_STEP;
            let charged = || cx.step(usize::try_from(steps).unwrap_or(usize::MAX));
            let copy = || charged().and_then(|()| cx.copy(&data)).map(|copy| &*copy);
            match code {
                STRING => Ok(copy().map(Value::String)),
                JSON => match copy().and_then(|json| cx.parse_json(json)) {
                    Err(EvalError::Json(error)) => Err(format!("its result: {error}")),
                    parsed => Ok(parsed),
                },
                ERROR => Ok(Err(failed(&text(&data)))),
                _ => Err(unknown(code)),
            }
        };
        let environment = cx.environment();
        let mut hook_cx = HookContext {
            thread: environment.thread,
            now_ms: environment.now_ns / 1_000_000,
            ..HookContext::default()
        };
        let called = self.invoke(&mut hook_cx, (Export::Function(index), None), fill, finish);
        called.unwrap_or_else(|why| Err(failed(&why)))
    }
}

impl Hook for Plugin {
    fn name(&self) -> &str {
        &self.settings.name
    }

    fn interest(&self) -> &HookInterest {
        &self.settings.interest
    }

    fn publish(&self, cx: &mut HookContext, client: &Client<'_>, message: &Message<'_>) -> Reply {
        let fill = |input: &mut Input| {
            input.set_client(client);
            input.set_topic(message.topic, message.qos, message.retain);
            input.set(field::PAYLOAD, message.payload);
        };
        let finish = |code, host: &mut Host| match code {
            CONTINUE | ALLOW if host.written.is_empty() => Ok(Verdict::Pass),
            CONTINUE | ALLOW => changed(message, host).map(Verdict::Change),
            DENY => Ok(Verdict::Drop),
            _ => Err(unknown(code)),
        };
        let call = (Export::Publish, Some(Requester::connected(client)));
        Reply::Now(match self.invoke(cx, call, fill, finish) {
            Ok(verdict) => verdict,
            Err(_) if self.settings.passes_on_failure => Verdict::Pass,
            Err(_) => Verdict::Refuse,
        })
    }

    fn event(&self, cx: &mut HookContext, evaluation: &mut Evaluation<'_>) {
        let event = evaluation.event();
        let columns = evaluation.columns_json().ok();
        let fill = |input: &mut Input| {
            input.set(field::KIND, event.kind().name().as_bytes());
            if let Some(columns) = columns {
                input.set(field::DATA, columns);
            }
            if let Some(client) = event.client() {
                input.set_client(client);
            }
            if let Some(message) = event.message() {
                input.set_topic(message.topic, message.qos, message.retain);
                input.set(field::PAYLOAD, message.payload);
            } else if let Event::Subscribed { topic, qos, .. }
            | Event::Unsubscribed { topic, qos, .. } = *event
            {
                input.set_topic(topic, qos, false);
            }
        };
        let finish = |code, _: &mut Host| {
            (code == CONTINUE)
                .then_some(())
                .ok_or_else(|| unknown(code))
        };
        // The failure is counted and reported, and there is nothing to undo.
        _ = self.invoke(cx, (Export::Event, None), fill, finish);
    }

    fn subscribe(
        &self,
        cx: &mut HookContext,
        client: &Client<'_>,
        wanted: (&str, Qos),
    ) -> Option<bool> {
        let fill = |input: &mut Input| {
            input.set_client(client);
            input.set_topic(wanted.0, wanted.1, false);
        };
        let call = (Export::Subscribe, Some(Requester::connected(client)));
        let called = self.invoke(cx, call, fill, |code, _| access(code));
        called.ok().map(|access| access != Access::Deny)
    }

    fn call<'a>(
        &self,
        cx: &Context<'a>,
        function: &str,
        arguments: &[Value<'a>],
    ) -> Option<Result<Value<'a>, EvalError>> {
        let mut functions = self.settings.functions.iter();
        let index = functions.position(|name| name == function)?;
        Some(self.call_function(cx, index, arguments))
    }
}

fn access(code: i32) -> Result<Access, String> {
    match code {
        CONTINUE => Ok(Access::Continue),
        ALLOW => Ok(Access::Allow),
        DENY => Ok(Access::Deny),
        _ => Err(unknown(code)),
    }
}

fn unknown(code: i32) -> String {
    format!("it has returned {code}, which is not a valid result")
}

/// `message` with the fields that the call has written.
fn changed(message: &Message<'_>, host: &mut Host) -> Result<Box<HookMessage>, String> {
    let topic = match host.take_written(field::TOPIC) {
        Some(topic) if *topic != *message.topic.as_bytes() => checked_topic(&topic)?.to_owned(),
        Some(_) | None => {
            let topic = TopicRef::new(message.topic);
            topic.map_err(|error| error.to_string())?.to_owned()
        }
    };
    let retain = match host.take_written(field::RETAIN).as_deref() {
        None => message.retain,
        Some([flag @ (0 | 1)]) => *flag == 1,
        Some(_) => return Err("RETAIN must be one byte, 0 or 1".to_owned()),
    };
    let payload = host.take_written(field::PAYLOAD);
    Ok(Box::new(HookMessage {
        topic,
        payload: payload.unwrap_or_else(|| message.payload.into()),
        qos: message.qos,
        retain,
    }))
}

/// Never shows the password.
impl core::fmt::Debug for Login<'_> {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Login")
            .field("client", &self.client)
            .finish_non_exhaustive()
    }
}
