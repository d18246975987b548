//! Admin queries on one shard: listing clients, subscriptions and messages, ending a session, publishing.
//!
//! Each query does a bounded amount of work. Longer lists are paginated: the caller continues from [`ListPage::next`], and the
//! shard serves its clients in between. It keeps no state for the caller.

mod access;
mod acl_probe;
mod clients;
mod delayed;
mod messages;
mod retained;
mod slow;
mod subscriptions;
mod topics;

use std::collections::BTreeSet;
use std::sync::Arc;

use shard_session::KeepAlive;
use store_model::limits::PENDING_READS_MAX;
use store_model::{Answer, DelayedKey, Operation, Read};
use wire_message::{FilterTarget, Instant};
use wire_mqtt::ReasonCode;

use crate::access::NEVER_AUTHORIZED;
use crate::clients::Clients;
use crate::engine::Engine;
use crate::engine::publish::Delayed;
use crate::interface::{
    AdminQuery, AdminReply, ControlRequestId, DelayedId, GapReport, KnownGroups, ListPage, Outputs,
    PageRequest,
};
use crate::limits::{ADMIN_ROWS_MAX, ADMIN_WORK_MAX, KNOWN_GROUPS_MAX};
use crate::metrics::Discard;
use crate::persistence::Reader;
use crate::retained::RetainedStore;
use crate::routing::{Router, is_placeholder};
use crate::settings::ShardInfo;

/// A page of a list that is being collected.
struct PageBuilder<T> {
    page: ListPage<T>,
    skip: u32,
    rows_max: usize,
    /// Work units spent, bounded by [`ADMIN_WORK_MAX`].
    work: usize,
}

/// Cost of visiting a session in a sequential scan.
const SCAN_COST: usize = 1;

/// Cost of visiting a session and following its pointers.
const LOOKUP_COST: usize = 2;

impl<T> PageBuilder<T> {
    fn new<F>(request: &PageRequest<F>) -> Self {
        Self {
            page: ListPage {
                rows: Vec::new(),
                skipped: 0,
                next: None,
            },
            skip: request.skip,
            rows_max: request.rows_max.min(ADMIN_ROWS_MAX),
            work: 0,
        }
    }

    /// Whether the page is full or the work budget is spent.
    fn is_full(&self) -> bool {
        self.page.rows.len() >= self.rows_max || self.work >= ADMIN_WORK_MAX
    }

    /// Adds a matching row, unless it is still within the offset to skip.
    fn add_row(&mut self, row: impl FnOnce() -> T) {
        if self.page.skipped < self.skip {
            self.page.skipped += 1;
        } else {
            self.page.rows.push(row());
        }
    }
}

/// Answers the read-only admin queries.
pub(crate) struct QueryHandler<'a> {
    pub(crate) clients: &'a Clients,
    pub(crate) router: &'a Router,
    pub(crate) retained: &'a RetainedStore,
    pub(crate) delayed: &'a Delayed,
    pub(crate) info: &'a ShardInfo,
}

impl Engine {
    /// Reports the groups that have members here, and the messages that the `known` ones have missed.
    fn report_gaps(&mut self, known: Arc<KnownGroups>) -> GapReport {
        let (index, clients) = (self.router.index(), &mut self.clients);
        clients.gaps.set_known(known, self.info.seed);
        for id in index.group_ids().take(KNOWN_GROUPS_MAX) {
            let (hash, target) = (index.group(id).hash(), index.target(id.into()));
            if let FilterTarget::Shared(name, filter) = target
                && clients.catalog.source(target).is_none()
                && !is_placeholder(name.as_str())
            {
                clients
                    .gaps
                    .note_group(hash, name.as_str(), filter.as_str());
            }
        }
        clients.gaps.take_report()
    }

    /// Executes an admin query. Returns `None` if the reply follows later.
    pub(super) fn admin_query(
        &mut self,
        request_id: ControlRequestId,
        query: AdminQuery,
        now: Instant,
        out: &mut Outputs,
    ) -> Option<AdminReply> {
        let handler = self.query_handler();
        Some(match query {
            AdminQuery::Access(request) => AdminReply::Access(handler.list_access(&request)),
            AdminQuery::AclProbe(probe) => handler.probe_acl(&probe, now),
            AdminQuery::Activity(query) => {
                AdminReply::Activity(self.clients.list_activity(&query, self.info.clock))
            }
            AdminQuery::Branches(query) => handler.count_branches(&query, now),
            AdminQuery::CopyRetained(all) => return self.copy_retained(request_id, &all, now, out),
            AdminQuery::CopySession(copy) => return self.copy_session(request_id, &copy, now, out),
            AdminQuery::KeepAlive(client, seconds) => self.set_keep_alive(&client, seconds, now),
            AdminQuery::Cancel(id) => return self.cancel_delayed(request_id, id, out),
            AdminQuery::Clients(request) => AdminReply::Clients(handler.list_clients(&request)),
            AdminQuery::ClientsOf(ids) => AdminReply::Clients(handler.find_clients(&ids)),
            AdminQuery::DiscardWills(ids) => self.discard_wills(&ids),
            AdminQuery::Remove(ids) => return self.remove_clients(request_id, &ids, now, out),
            AdminQuery::Delayed(after) => AdminReply::Delayed(handler.list_delayed(after)),
            AdminQuery::Drops => self.clients.recent_drops(self.info.clock),
            AdminQuery::Gaps(known) => AdminReply::Gaps(self.report_gaps(known)),
            AdminQuery::Refusals(it) => {
                AdminReply::Refusals(self.clients.recent_refusals(it.as_deref(), self.info.clock))
            }
            AdminQuery::End(client) => AdminReply::Done(self.end_client(&client, now, out)),
            AdminQuery::Disconnect(it) => AdminReply::Done(self.disconnect_client(&it, now, out)),
            AdminQuery::Revoke(users, from) => self.revoke_users(users, from, now, out),
            AdminQuery::Publishers(ids) => handler.publishers(&ids),
            AdminQuery::DeleteRetained(it) => AdminReply::Done(self.delete_retained(&it, now)),
            AdminQuery::ClearAclCache(client) => {
                AdminReply::Done(self.clear_acl_cache(client.as_deref(), now, out))
            }
            AdminQuery::ClearSlow => AdminReply::Done(self.clients.diagnostics.clear_slow()),
            AdminQuery::Gateway { .. } => AdminReply::Gateway(Vec::new()),
            AdminQuery::TrackSlow(settings) => {
                self.clients.diagnostics.track_slow(settings);
                AdminReply::Done(true)
            }
            AdminQuery::SlowRecords => AdminReply::SlowRecords(handler.list_slow_records(now)),
            AdminQuery::Import(partition, chunk) => {
                return self.import_chunk(request_id, (partition, &chunk), now, out);
            }
            AdminQuery::Messages(request) => AdminReply::Messages(handler.list_messages(&request)),
            AdminQuery::MeterTenants(from) => AdminReply::Metered(self.clients.meter_tenants(from)),
            AdminQuery::Publish(all) => return self.publish_requests(request_id, &all, now, out),
            AdminQuery::ReadStore(read) => return self.start_admin_read(request_id, read),
            AdminQuery::Retained(query) => AdminReply::Retained(handler.list_retained(query, now)),
            AdminQuery::ServedPartitions => self.served_partitions(),
            AdminQuery::Slow(request) => AdminReply::Slow(handler.list_slow(&request, now)),
            AdminQuery::Stream(name, query) => {
                let refusal = self.with_streams(out, |it| it.query(request_id, name, query))?;
                AdminReply::Stream(Box::new(refusal))
            }
            AdminQuery::StreamMismatches => AdminReply::StreamMismatches(self.streams.mismatches()),
            AdminQuery::TopicCounts => AdminReply::TopicCounts(self.trace_handler().topic_counts()),
            AdminQuery::Subscribe(it) => return self.subscribe_client(request_id, &it, now, out),
            AdminQuery::Subscriptions(request) => {
                AdminReply::Subscriptions(handler.list_subscriptions(&request))
            }
            AdminQuery::Topics(request) => AdminReply::Topics(handler.list_topics(&request)),
            AdminQuery::Unsubscribe(client, filter, record) => {
                return self.unsubscribe_client(request_id, &client, &filter, record, out);
            }
            AdminQuery::Withdraw(it) => return self.withdraw_message(request_id, &it, out),
            AdminQuery::RemoteInterest(it) => {
                AdminReply::RemoteInterest(handler.remote_interest(&it))
            }
            AdminQuery::HasInterest(texts) => AdminReply::HasInterest(handler.has_interest(&texts)),
            AdminQuery::Diagnostics(client) => self.list_diagnostics(&client),
        })
    }

    fn list_diagnostics(&mut self, client: &str) -> AdminReply {
        let recent = self.clients.diagnostics.recent_mut();
        AdminReply::Diagnostics(recent.of(client, self.info.clock))
    }

    fn served_partitions(&self) -> AdminReply {
        let all = 0..self.cluster.partitions().unwrap_or(0);
        let served = all.filter(|it| self.cluster.serves_partition(Some(*it)));
        AdminReply::ServedPartitions(served.collect())
    }

    /// Invalidates the cached decisions of one client or of all, and rechecks them. Returns false for an unknown client.
    fn clear_acl_cache(&mut self, client: Option<&str>, now: Instant, out: &mut Outputs) -> bool {
        let Some(client) = client else {
            self.clients.authorizer.invalidate(None);
            self.recheck_handler().recheck_all(NEVER_AUTHORIZED, now);
            return true;
        };
        let Some(key) = self.clients.find(client) else {
            return false;
        };
        if let Some(connection) = self.clients.sessions.connection_of(key) {
            self.clients.authorizer.invalidate(Some(connection));
            self.force_recheck(key, now, out);
        }
        true
    }

    /// Disconnects a client, if it is connected. Returns false for an unknown client.
    fn disconnect_client(&mut self, client: &str, now: Instant, out: &mut Outputs) -> bool {
        let Some(key) = self.clients.find(client) else {
            return false;
        };
        if let Some(connection) = self.clients.sessions.connection_of(key) {
            self.disconnect(connection, ReasonCode::AdministrativeAction, now, out);
        }
        true
    }

    /// Disconnects a client and ends its session. Returns false for an unknown client.
    fn end_client(&mut self, client: &str, now: Instant, out: &mut Outputs) -> bool {
        let is_known = self.disconnect_client(client, now, out);
        // It may have ended with its connection.
        if let Some(key) = self.clients.find(client) {
            self.end_session(key, now, out);
        }
        is_known
    }

    fn discard_wills(&mut self, ids: &BTreeSet<Box<str>>) -> AdminReply {
        for id in ids {
            if let Some(key) = self.clients.find(id) {
                self.clients.discard_will(key);
            }
        }
        AdminReply::Done(true)
    }

    /// Ends sessions without their wills. The reply follows the commit.
    fn remove_clients(
        &mut self,
        request_id: ControlRequestId,
        ids: &BTreeSet<Box<str>>,
        now: Instant,
        out: &mut Outputs,
    ) -> Option<AdminReply> {
        self.discard_wills(ids);
        for id in ids {
            self.end_client(id, now, out);
        }
        self.clients.forget_disconnects(ids);
        self.clients
            .answer_when_durable(request_id, self.clients.store.waits_written(), out);
        None
    }

    /// Cancels a delayed message. For a replicated one, the reply follows the commit.
    fn cancel_delayed(
        &mut self,
        request_id: ControlRequestId,
        id: DelayedId,
        out: &mut Outputs,
    ) -> Option<AdminReply> {
        let place = (id.due, id.number);
        let is_pending = self.delayed.get(place).is_some();
        self.clients
            .counters
            .discard(Discard::Deleted, is_pending.into(), "$delayed");
        if let Some(DelayedKey { due, number }) = self.delayed.take(place) {
            self.clients
                .store
                .push(Operation::DropDelayed { due, number });
            if number.partition().is_some() {
                self.clients.answer_when_durable(
                    request_id,
                    self.clients.store.waits_written(),
                    out,
                );
                return None;
            }
        }
        Some(AdminReply::Done(is_pending))
    }

    /// Starts a store read for the control plane. Returns a reply only if it is refused: half of the read slots are reserved for clients.
    fn start_admin_read(&mut self, request_id: ControlRequestId, read: Read) -> Option<AdminReply> {
        let store = &self.clients.store;
        if !store.journal().is_on() || store.reads().len() >= PENDING_READS_MAX / 2 {
            return Some(AdminReply::Stored(
                Box::new(Answer::Unreadable),
                self.info.clock,
            ));
        }
        self.clients
            .store
            .queue_read(Reader::Admin(request_id), read);
        None
    }

    /// Changes how long a connected client may be silent, counted from now.
    fn set_keep_alive(&mut self, client: &str, interval_s: u16, now: Instant) -> AdminReply {
        let clients = &mut self.clients;
        let Some(key) = clients
            .find(client)
            .and_then(|it| clients.sessions.connection_of(it))
        else {
            return AdminReply::Done(false);
        };
        let keep_alive = KeepAlive::new(interval_s, clients.mqtt_at(key).keep_alive_percent, now);
        if let Some(connection) = clients.connections.get_mut(key) {
            connection.keep_alive = keep_alive;
        }
        if let Some(due) = keep_alive.due(now) {
            clients.arm_connection(key, due);
        }
        AdminReply::Done(true)
    }
}
