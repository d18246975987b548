//! Calling the hooks of a rule set, in their order.

use std::sync::Arc;

use shard_rules::{Client, Event, Hook, HookContext, HookMessage, Reply, Signal, Verdict};
use store_model::WallClock;
use wire_message::{Instant, MessageRef, Qos, TopicRef};
use wire_mqtt::{Connect, ReasonCode, Subscribe};

use super::events::EventClient;
use super::{Tap, describe};
use crate::clients::rewrite::split_prefix;
use crate::clients::{Authorization, Clients, PendingPacket};
use crate::key::{ConnectionKey, SessionKey};
use crate::rules::{RuleEffects, RuleOptions, RuleReport, RuleRunner};
use crate::settings::RewriteAction;

/// Which kinds of hooks there are.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct HookPoints {
    pub(crate) publish: bool,
    subscribe: bool,
    pub(crate) signals: bool,
}

impl HookPoints {
    pub(crate) fn of(hooks: &[Arc<dyn Hook>]) -> Self {
        let mut points = Self::default();
        for interest in hooks.iter().map(|hook| hook.interest()) {
            points.publish |= !interest.publish.is_empty();
            points.subscribe |= interest.subscribe;
            points.signals |= interest.signals;
        }
        points
    }
}

impl Tap {
    /// Calls `act` with the hooks and their context, and records whether they produced effects.
    fn with_hooks<T>(
        &mut self,
        (clock, now): (WallClock, Instant),
        act: impl FnOnce(&[Arc<dyn Hook>], &mut Caller<'_>) -> T,
    ) -> T {
        let state = &mut *self.state;
        state.hook_context.now_ms = clock.at(now).0.cast_signed();
        let mut caller = Caller {
            options: &state.set.options,
            cx: &mut state.hook_context,
            runner: &mut state.runner,
            effects: &mut state.pending,
            now,
        };
        let result = act(&state.set.options.hooks, &mut caller);
        self.is_dirty |= !state.pending.is_empty();
        result
    }

    /// Passes an event to the hooks that select it.
    pub(super) fn observe(&mut self, event: &Event<'_>, clock: WallClock, now: Instant) {
        self.with_hooks((clock, now), |hooks, caller| {
            for hook in hooks {
                if hook.interest().events.contains(event.kind()) {
                    caller
                        .runner
                        .show(caller.options, event, &**hook, caller.cx);
                    caller.collect(&**hook);
                }
            }
        });
    }

    fn signal(&mut self, client: &Client<'_>, signal: Signal<'_>, time: (WallClock, Instant)) {
        self.with_hooks(time, |hooks, caller| {
            for hook in hooks.iter().filter(|hook| hook.interest().signals) {
                hook.signal(caller.cx, client, signal);
                caller.collect(&**hook);
            }
        });
    }
}

/// What a call of a hook touches.
struct Caller<'a> {
    options: &'a RuleOptions,
    cx: &'a mut HookContext,
    runner: &'a mut RuleRunner,
    effects: &'a mut RuleEffects,
    now: Instant,
}

impl Caller<'_> {
    /// Turns the messages and notifications that `hook` has emitted into effects.
    fn collect(&mut self, hook: &dyn Hook) {
        if self.cx.publications.is_empty() && self.cx.notifications.is_empty() {
            return;
        }
        for message in self.cx.publications.drain(..) {
            self.effects
                .publish_for_hook(hook.name(), &message, self.now);
        }
        let notifications = self.cx.notifications.drain(..);
        self.effects
            .reports
            .extend(notifications.map(RuleReport::Notification));
    }
}

/// The result of the publish hooks, kept while the packet is parked so that they run once.
#[derive(Debug)]
pub(crate) struct Hooked {
    pub(crate) verdict: Verdict,
    /// The receive time that the hooks have seen.
    pub(crate) received_at: Instant,
}

fn wants(hook: &dyn Hook, topic: TopicRef<'_>) -> bool {
    let interest = hook.interest();
    let mut filters = interest.publish.iter();
    filters.any(|filter| filter.as_ref().matches(topic))
        || interest.dollar_topics && topic.is_dollar() && !topic.as_str().starts_with("$SYS/")
}

impl Clients {
    /// Runs the publish hooks. Each sees the message as the one before has left it.
    ///
    /// Returns the verdict so far, and a pending verdict if a hook decides asynchronously.
    pub(crate) fn hook_publish(
        &mut self,
        (key, session): (ConnectionKey, SessionKey),
        message: &MessageRef<'_>,
    ) -> (Verdict, Option<shard_rules::PendingVerdict>) {
        let mut hooks = self.rules.state.set.options.hooks.iter();
        let first = hooks.position(|hook| wants(&**hook, message.topic));
        let (Some(first), Some(session)) = (first, self.sessions.get(session)) else {
            return (Verdict::Pass, None);
        };
        let (clock, now) = (self.store.clock(), self.now);
        let view = EventClient::new(session, self.connections.get(key));
        let (client, original) = (view.client(), describe(message, clock, now));
        self.rules.with_hooks((clock, now), |hooks, caller| {
            let (mut changed, mut pending) = (None::<Box<HookMessage>>, None);
            for (place, hook) in hooks[first..].iter().enumerate() {
                let topic = changed.as_ref();
                let topic = topic.map_or(message.topic, |it| it.topic.as_ref());
                if place > 0 && !wants(&**hook, topic) {
                    continue;
                }
                let current = changed.as_ref().map(|it| shard_rules::Message {
                    topic: it.topic.as_str(),
                    payload: &it.payload,
                    qos: it.qos,
                    retain: it.retain,
                    ..original
                });
                let reply = hook.publish(caller.cx, &client, current.as_ref().unwrap_or(&original));
                caller.collect(&**hook);
                match reply {
                    Reply::Now(Verdict::Pass) => {}
                    Reply::Now(Verdict::Change(change)) => changed = Some(change),
                    Reply::Now(end @ (Verdict::Drop | Verdict::Refuse)) => return (end, None),
                    Reply::Later(later) => {
                        pending = Some(later);
                        break;
                    }
                }
            }
            (changed.map_or(Verdict::Pass, Verdict::Change), pending)
        })
    }

    /// Takes the hook result saved when the PUBLISH was parked.
    pub(crate) fn take_hooked(&mut self, key: ConnectionKey) -> Option<Hooked> {
        let pending = self.connections.get_mut(key)?.pending.as_mut()?;
        pending.hooked.take().map(|hooked| *hooked)
    }

    pub(crate) fn keep_hooked(&mut self, key: ConnectionKey, hooked: Hooked) {
        if let Some(connection) = self.connections.get_mut(key) {
            connection.pending_mut().hooked = Some(Box::new(hooked));
        }
    }

    /// Adds the verdict of a hook that decided later.
    pub(crate) fn complete_hooked(&mut self, key: ConnectionKey, verdict: Verdict) {
        let connection = self.connections.get_mut(key);
        let hooked = connection.and_then(|it| it.pending.as_mut()?.hooked.as_mut());
        if let Some(hooked) = hooked.filter(|_| verdict != Verdict::Pass) {
            hooked.verdict = verdict;
        }
    }

    /// Runs the subscribe hooks on the filter `text`, as the client sent it. All must allow it.
    pub(crate) fn hook_subscribe(
        &mut self,
        key: SessionKey,
        text: &str,
        qos: Qos,
    ) -> Result<(), ReasonCode> {
        if self.rules.hooks.subscribe {
            return self.ask_subscribe_hooks(key, text, qos);
        }
        Ok(())
    }

    fn ask_subscribe_hooks(
        &mut self,
        key: SessionKey,
        text: &str,
        qos: Qos,
    ) -> Result<(), ReasonCode> {
        let named = self.name(key, text, RewriteAction::Subscribe).into_owned();
        let session = self.sessions.get(key).ok_or(ReasonCode::NotAuthorized)?;
        let view = EventClient::of_session(session, &self.connections);
        let filter = split_prefix(&named).1;
        let time = (self.store.clock(), self.now);
        self.rules.with_hooks(time, |hooks, caller| {
            let mut wanting = hooks.iter().filter(|hook| hook.interest().subscribe);
            wanting.try_for_each(|hook| {
                let is_allowed = hook.subscribe(caller.cx, &view.client(), (filter, qos));
                caller.collect(&**hook);
                match is_allowed {
                    Some(true) => Ok(()),
                    Some(false) => Err(ReasonCode::NotAuthorized),
                    None => Err(Authorization::UNAVAILABLE),
                }
            })
        })
    }

    /// Sends a session signal to the interested hooks.
    pub(crate) fn signal(&mut self, key: SessionKey, signal: Signal<'_>) {
        if self.rules.hooks.signals {
            self.signal_hooks(key, signal);
        }
    }

    fn signal_hooks(&mut self, key: SessionKey, signal: Signal<'_>) {
        if let Some(session) = self.sessions.get(key) {
            let view = EventClient::of_session(session, &self.connections);
            let time = (self.store.clock(), self.now);
            self.rules.signal(&view.client(), signal, time);
        }
    }

    /// Signals a SUBSCRIBE to the interested hooks.
    pub(crate) fn signal_subscribe(&mut self, key: SessionKey, subscribe: &Subscribe<'_>) {
        if self.rules.hooks.signals {
            let requests = subscribe.requests.iter();
            let filters: Vec<_> = requests.map(|it| (it.filter, it.qos)).collect();
            self.signal_hooks(key, Signal::Subscribe(&filters));
        }
    }

    /// Signals a CONNECT to the hooks, unless this is the retry of a parked one.
    pub(crate) fn signal_connect(&mut self, key: ConnectionKey, connect: &Connect<'_>, id: &str) {
        let Some(connection) = self.connections.get(key) else {
            return;
        };
        if self.pending(key).is_some_and(PendingPacket::has_replies) {
            return;
        }
        let client = Client {
            id,
            username: connect.username,
            peer: Some(connection.peer.into()),
            attributes: &[],
        };
        let connection = shard_rules::Connection {
            keep_alive_s: connect.keep_alive_s,
            clean_start: connect.clean_start,
            properties: Some(&connect.properties),
            connected_at_ms: 0,
            ..self.event_connection(&client, connection, self.cluster.proxy_address(key))
        };
        let time = (self.store.clock(), self.now);
        self.rules
            .signal(&client, Signal::Connect(&connection), time);
    }
}
