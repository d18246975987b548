//! Finds, reads and withdraws the messages of a session, with the queries of `broker/api/src/routes/clients`.

use core::time::Duration;
use std::sync::Arc;

use shard_engine::{
    AdminQuery, AdminReply, MessageView, MessagesOf, Withdrawal, WithdrawalOutcome,
};
use shard_replication::PartitionId;
use store_model::{Answer, FlightStage, Number, Read, UnixMillis, WallClock};
use wire_message::Serial;

use super::admin::{Admin, Unavailable};
use super::host::{Address, Process};

/// Attempts to withdraw a message while its queue is being read. Full: the request fails.
const ATTEMPTS_MAX: usize = 20;
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// A session on the shard that has it.
pub(super) struct Queue<'a> {
    admin: &'a Admin,
    client: &'a str,
    home: Address,
}

impl<'a> Queue<'a> {
    pub(super) const fn new(admin: &'a Admin, client: &'a str, home: Address) -> Self {
        Self {
            admin,
            client,
            home,
        }
    }

    /// Asks each process, beginning with the one at `first`. With `partitions`, only the leader can say that there is no such session.
    pub(super) async fn locate(
        admin: &'a Admin,
        client: &'a str,
        first: usize,
        partitions: Option<u16>,
    ) -> Result<Option<Self>, Unavailable> {
        let partition = partitions.map(|it| PartitionId::of(client, it));
        let mut outcome = Err(Unavailable);
        for process in admin.processes_from(first) {
            match search(admin, client, process, partition).await {
                Ok(Some(home)) => return Ok(Some(Self::new(admin, client, home))),
                Ok(None) => outcome = Ok(None),
                Err(Unavailable) => {}
            }
        }
        outcome
    }

    /// The in-flight messages if `are_sent`, and otherwise the queued ones: first those in memory, then those on disk.
    pub(super) async fn list(&self, are_sent: bool) -> Result<Vec<MessageView>, Unavailable> {
        let mut rows = Vec::new();
        let page = loop {
            let query = messages_of(self.client, are_sent, rows.len());
            let AdminReply::Messages(Some(mut page)) = self.admin.query(self.home, query).await?
            else {
                return Err(Unavailable);
            };
            rows.append(&mut page.rows);
            if !page.has_more {
                break page;
            }
        };
        let Some(session) = page.stored.filter(|_| page.is_paged) else {
            return Ok(rows);
        };
        let (sent, mut after) = (self.sent_entries(session).await?, page.after);
        loop {
            let (Answer::Queue(chunk), clock) = self.read(Read::Queue { session, after }).await?
            else {
                return Err(Unavailable);
            };
            for entry in &chunk.entries {
                if are_sent == (entry.queued.packet_id.is_some() || sent.contains(&entry.number)) {
                    rows.push(MessageView {
                        stored_as: Some((entry.queued.priority, entry.number)),
                        ..MessageView::new(&entry.message, entry.queued.qos, clock)
                    });
                }
            }
            after = chunk.after;
            if after.is_none() {
                return Ok(rows);
            }
        }
    }

    pub(super) async fn find(
        &self,
        serial: Serial,
        are_sent: bool,
    ) -> Result<Option<MessageView>, Unavailable> {
        let is_wanted = |view: &MessageView| {
            let message = view.message.as_ref();
            message.is_some_and(|it| it.provenance().serial() == Some(serial))
        };
        Ok(self.list(are_sent).await?.into_iter().find(is_wanted))
    }

    /// Whether a queued message has expired, by the clock of the session's process.
    pub(super) fn is_expired(&self, view: &MessageView) -> Result<bool, Unavailable> {
        let now = self.time()?;
        Ok(view.until.is_some_and(|until| until <= now))
    }

    pub(super) fn time(&self) -> Result<UnixMillis, Unavailable> {
        let mut processes = self.admin.processes_from(0).into_iter();
        let process = processes.find(|it| it.id == self.home.0);
        process.map(|it| it.time).ok_or(Unavailable)
    }

    /// Removes a message unless it is sent or has expired. Returns whether the client will not get it.
    pub(super) async fn withdraw(&self, serial: Serial) -> Result<bool, Unavailable> {
        let mut is_removed = false;
        for _ in 0..ATTEMPTS_MAX {
            let view = match self.find(serial, false).await? {
                Some(view) if !self.is_expired(&view)? => view,
                Some(_) | None => return Ok(self.find(serial, true).await?.is_none() && is_removed),
            };
            let query = AdminQuery::Withdraw(Arc::new(Withdrawal {
                client: self.client.into(),
                message: view.message.ok_or(Unavailable)?,
                stored_as: view.stored_as,
            }));
            let reply = self.admin.query(self.home, query).await?;
            if reply == AdminReply::Withdrawn(WithdrawalOutcome::Removed) {
                is_removed = true;
            } else {
                self.admin.sleep(RETRY_DELAY).await;
            }
        }
        Err(Unavailable)
    }

    /// The entries that have an in-flight record.
    async fn sent_entries(&self, session: Number) -> Result<Vec<Number>, Unavailable> {
        let (Answer::Flights(flights), _) = self.read(Read::Flights { session }).await? else {
            return Err(Unavailable);
        };
        let numbers = flights.iter().filter_map(|it| match it.flight.stage {
            FlightStage::Released => None,
            FlightStage::Sent { number, .. } => Some(number),
        });
        Ok(numbers.collect())
    }

    async fn read(&self, read: Read) -> Result<(Answer, WallClock), Unavailable> {
        let query = AdminQuery::ReadStore(read);
        let AdminReply::Stored(answer, clock) = self.admin.query(self.home, query).await? else {
            return Err(Unavailable);
        };
        Ok((*answer, clock))
    }
}

/// The shard of a process that has a session. If none has, it fails unless the process has served the partition before and after.
async fn search(
    admin: &Admin,
    client: &str,
    process: Process,
    partition: Option<PartitionId>,
) -> Result<Option<Address>, Unavailable> {
    let served_before = serves(admin, process, partition).await?;
    for address in process.addresses() {
        let reply = admin.query(address, messages_of(client, false, 0)).await?;
        if matches!(reply, AdminReply::Messages(Some(_))) {
            return Ok(Some(address));
        }
    }
    let is_final = served_before && serves(admin, process, partition).await?;
    is_final.then_some(None).ok_or(Unavailable)
}

async fn serves(
    admin: &Admin,
    process: Process,
    partition: Option<PartitionId>,
) -> Result<bool, Unavailable> {
    let Some(partition) = partition else {
        return Ok(true);
    };
    let address = (process.id, partition.shard(process.shards));
    let reply = admin.query(address, AdminQuery::ServedPartitions).await?;
    Ok(matches!(reply, AdminReply::ServedPartitions(served) if served.contains(&partition.0)))
}

fn messages_of(client: &str, are_sent: bool, skip: usize) -> AdminQuery {
    AdminQuery::Messages(MessagesOf {
        client: client.into(),
        are_sent,
        skip,
        rows_max: usize::MAX,
    })
}
