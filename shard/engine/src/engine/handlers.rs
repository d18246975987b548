//! Constructors of the handlers: short-lived structs that borrow only the parts of the engine that they need.

use super::Engine;
use super::admin::{QueryHandler, TraceHandler};
use super::authorize::{AclHandler, RecheckHandler};
use super::connect::{AuthHandler, ResumeHandler, WillHandler};
use super::events::EventHandler;
use super::publish::{
    BackpressureHandler, BroadcastHandler, DelayedHandler, OutboxWriter, RetainHandler,
};
use super::subscribe::InterestHandler;
use crate::group_backlog::BacklogHandler;
use crate::retained::ReplayHandler;
use crate::subscribing::SubscriptionHandler;

impl Engine {
    pub(super) const fn outbox_writer(&mut self) -> OutboxWriter<'_> {
        OutboxWriter {
            cluster: &mut self.cluster,
            clients: &mut self.clients,
            internal: &mut self.internal,
            info: &self.info,
        }
    }

    pub(super) const fn query_handler(&self) -> QueryHandler<'_> {
        QueryHandler {
            clients: &self.clients,
            router: &self.router,
            retained: &self.retained,
            delayed: &self.delayed,
            info: &self.info,
        }
    }

    pub(super) const fn acl_handler(&mut self) -> AclHandler<'_> {
        AclHandler {
            clients: &mut self.clients,
            tracer: &mut self.tracer,
        }
    }

    pub(super) const fn trace_handler(&mut self) -> TraceHandler<'_> {
        TraceHandler {
            tracer: &mut self.tracer,
            clients: &mut self.clients,
            info: &self.info,
        }
    }

    pub(super) const fn recheck_handler(&mut self) -> RecheckHandler<'_> {
        RecheckHandler {
            recheck: &mut self.recheck,
            clients: &mut self.clients,
            router: &self.router,
            info: &self.info,
        }
    }

    pub(super) const fn auth_handler(&mut self) -> AuthHandler<'_> {
        AuthHandler {
            clients: &mut self.clients,
            tracer: &mut self.tracer,
            info: &self.info,
        }
    }

    pub(super) const fn resume_handler(&mut self) -> ResumeHandler<'_> {
        ResumeHandler {
            clients: &mut self.clients,
            router: &self.router,
        }
    }

    pub(super) const fn will_handler(&mut self) -> WillHandler<'_> {
        WillHandler {
            clients: &mut self.clients,
            internal: &mut self.internal,
            info: &self.info,
        }
    }

    pub(super) fn delayed_handler(&mut self) -> DelayedHandler<'_> {
        DelayedHandler {
            delayed: &mut self.delayed,
            store: &mut self.clients.store,
            timers: &mut self.clients.timers,
            rules: &self.clients.rules,
            settings: &self.clients.settings,
            info: &self.info,
        }
    }

    pub(super) const fn event_handler(&mut self) -> EventHandler<'_> {
        EventHandler {
            clients: &mut self.clients,
            internal: &mut self.internal,
            router: &self.router,
            info: &self.info,
        }
    }

    pub(super) fn backpressure_handler(&mut self) -> BackpressureHandler<'_> {
        BackpressureHandler {
            backpressure: &mut self.clients.backpressure,
            sessions: &mut self.clients.sessions,
            connections: &mut self.clients.connections,
            timers: &mut self.clients.timers,
            store: &self.clients.store,
            memory: &self.clients.memory,
            settings: &self.clients.settings,
            now: self.clients.now,
            rings: &mut self.rings,
            router: &self.router,
            info: &self.info,
        }
    }

    pub(super) const fn broadcast_handler(&mut self) -> BroadcastHandler<'_> {
        BroadcastHandler {
            broadcasts: &mut self.broadcasts,
            clients: &mut self.clients,
            refused: &mut self.refused,
        }
    }

    pub(super) const fn interest_handler(&mut self) -> InterestHandler<'_> {
        InterestHandler {
            router: &mut self.router,
            rings: &mut self.rings,
            cluster: &mut self.cluster,
            info: &self.info,
        }
    }

    pub(super) fn replay_handler(&mut self) -> ReplayHandler<'_> {
        ReplayHandler {
            barrier: &mut self.retained_barrier,
            sessions: &mut self.clients.sessions,
            connections: &self.clients.connections,
            store: &mut self.clients.store,
            timers: &mut self.clients.timers,
            settings: &self.clients.settings,
            now: self.clients.now,
            rings: &mut self.rings,
            router: &self.router,
            info: &self.info,
        }
    }

    pub(super) fn backlog_handler(&mut self) -> BacklogHandler<'_> {
        BacklogHandler {
            group_backlog: &mut self.group_backlog,
            sessions: &mut self.clients.sessions,
            connections: &self.clients.connections,
            queued: &mut self.clients.queued,
            backpressure: &mut self.clients.backpressure,
            store: &mut self.clients.store,
            timers: &mut self.clients.timers,
            counters: &mut self.clients.counters,
            gaps: &mut self.clients.gaps,
            catalog: &self.clients.catalog,
            settings: &self.clients.settings,
            now: self.clients.now,
            router: &self.router,
            info: &self.info,
        }
    }

    pub(super) const fn retain_handler(&mut self) -> RetainHandler<'_> {
        RetainHandler {
            internal: &mut self.internal,
            store: &mut self.clients.store,
            timers: &mut self.clients.timers,
            rings: &mut self.rings,
            info: &self.info,
        }
    }

    pub(super) fn subscription_handler(&mut self) -> SubscriptionHandler<'_> {
        SubscriptionHandler {
            subscribing: &mut self.subscribing,
            sessions: &mut self.clients.sessions,
            router: &mut self.router,
            store: &mut self.clients.store,
            streams: &mut self.streams,
            catalog: &self.clients.catalog,
            settings: &self.clients.settings,
            info: &self.info,
        }
    }
}
