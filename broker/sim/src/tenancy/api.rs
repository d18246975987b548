//! A model of the API's requests that send, follow and withdraw a command to a named device.
//!
//! It gives the engines the queries of `broker/api/src/routes/messages/request_reply/followed.rs`, and draws the same conclusions
//! from their replies. It never sees the history.

use core::time::Duration;
use std::sync::Arc;

use shard_engine::{AdminQuery, AdminReply, CopyOutcome, PublishRequest, Receipt, SessionCopy};
use shard_topics::Subscription;
use store_model::{ClientSession, UnixMillis};
use wire_message::{ClientId, Message, PublisherId, Qos, Serial, ShardId, TopicName, TopicRef};
use wire_mqtt::PublishProperties;

use super::admin::{Admin, Unavailable};
use super::host::Process;
use super::queue::Queue;
use crate::history::{CommandState, mount_of, publish_id_in};

/// How long a command's state is kept after its expiry, in seconds.
const RETENTION_S: u32 = 86_400;

/// The pauses while a command has left its queue and its receipt may be on the way, in milliseconds.
const RECEIPT_PAUSES_MS: [u64; 4] = [20, 80, 200, 700];

/// The payload of the first message in a command's session.
const DESCRIPTION: &[u8] = b"description";

/// What the API knows of a command. Names are those within the tenant.
#[derive(Clone, Debug)]
pub(super) struct Description {
    pub(super) serial: Serial,
    pub(super) tenant: &'static str,
    pub(super) device: &'static str,
    pub(super) topic: String,
    pub(super) response_topic: String,
    pub(super) payload: Vec<u8>,
    pub(super) qos: Qos,
    pub(super) expiry_s: u32,
    pub(super) created_at: UnixMillis,
}

/// One request.
pub(super) struct Request {
    pub(super) admin: Admin,
    /// Selects the process that gets it.
    pub(super) node: usize,
    /// The number of partitions, in a cluster.
    pub(super) partitions: Option<u16>,
    pub(super) command: Description,
}

impl Request {
    /// `POST /request`: creates the command's session, and then publishes the command.
    pub(super) async fn send(&self) -> Result<(), Unavailable> {
        self.create_session().await?;
        let command = &self.command;
        let correlation_data = Receipt::correlation_data(command.serial);
        let properties = PublishProperties {
            response_topic: TopicRef::new(&command.response_topic).ok(),
            correlation_data: Some(correlation_data.as_bytes()),
            ..PublishProperties::default()
        };
        let request = PublishRequest {
            properties: properties.forward(&mut Vec::new()).into(),
            qos: command.qos,
            expiry_s: Some(command.expiry_s),
            serial: command.serial,
            ..message(&self.mounted(&command.topic), &command.payload)
        };
        let processes = self.admin.processes_from(self.node);
        let to = (processes.first().ok_or(Unavailable)?.id, ShardId(0));
        let reply = self.admin.query(to, AdminQuery::Publish(vec![request]));
        let is_published = reply.await? == AdminReply::Published(1);
        is_published.then_some(()).ok_or(Unavailable)
    }

    /// `GET /request/{id}`.
    pub(super) async fn follow(&self) -> Result<CommandState, Unavailable> {
        let (device, serial) = (self.client_id(self.command.device), self.command.serial);
        let mut pauses = RECEIPT_PAUSES_MS.into_iter();
        loop {
            let (state, is_expired) = self.read_session().await?;
            if state != CommandState::Queued {
                return Ok(state);
            }
            if let Some(queue) = self.locate(&device).await? {
                match queue.find(serial, false).await? {
                    Some(view) if queue.is_expired(&view)? => return Ok(CommandState::Expired),
                    Some(_) => return Ok(CommandState::Queued),
                    None if queue.find(serial, true).await?.is_some() => {
                        return Ok(CommandState::Sent);
                    }
                    None => {}
                }
            }
            match pauses.next() {
                Some(pause) => self.admin.sleep(Duration::from_millis(pause)).await,
                None if is_expired => return Ok(CommandState::Expired),
                None => return Ok(CommandState::Dropped),
            }
        }
    }

    /// `DELETE /request/{id}`. Returns the state that its response states.
    pub(super) async fn withdraw(&self) -> Result<CommandState, Unavailable> {
        let state = self.follow().await?;
        if state != CommandState::Queued {
            return Ok(state);
        }
        let device = self.client_id(self.command.device);
        match self.locate(&device).await? {
            Some(queue) if queue.withdraw(self.command.serial).await? => {
                Ok(CommandState::Withdrawn)
            }
            Some(_) | None => self.follow().await,
        }
    }

    async fn create_session(&self) -> Result<(), Unavailable> {
        let (command, receipts) = (&self.command, Receipt::topic(self.command.serial));
        let options = Subscription {
            qos: Qos::AtLeastOnce,
            ..Subscription::default()
        };
        let filters = [receipts.clone(), self.mounted(&command.response_topic)];
        let copy = Arc::new(SessionCopy {
            client: ClientId::new(&self.session_id()),
            record: ClientSession {
                username: Some("api:".into()),
                expiry_s: command.expiry_s + RETENTION_S,
                detached_at: Some(command.created_at),
                ..ClientSession::imported()
            },
            subscriptions: filters.map(|it| (it.into(), options)).into(),
            messages: vec![Arc::new(message(&receipts, DESCRIPTION))],
            is_append: false,
        });
        let processes = self.admin.processes_from(self.node);
        for address in processes.into_iter().flat_map(Process::addresses) {
            let query = AdminQuery::CopySession(Arc::clone(&copy));
            match self.admin.query(address, query).await {
                Ok(AdminReply::SessionCopied(CopyOutcome::Created(1..), refused))
                    if refused.is_empty() =>
                {
                    // A deposed leader answers without a commit, but has unloaded the session by then.
                    let queue = Queue::new(&self.admin, copy.client.as_str(), address);
                    return queue.list(true).await.map(drop);
                }
                Ok(AdminReply::SessionCopied(CopyOutcome::Elsewhere, _)) | Err(Unavailable) => {}
                Ok(_) => break,
            }
        }
        Err(Unavailable)
    }

    /// The state by the receipts and replies in the command's session, which is `Queued` without any; and whether it has expired.
    async fn read_session(&self) -> Result<(CommandState, bool), Unavailable> {
        let (command, session) = (&self.command, self.session_id());
        let Some(queue) = self.locate(&session).await? else {
            return Ok((CommandState::Unknown, false));
        };
        let (device, data) = (
            self.client_id(command.device),
            Receipt::correlation_data(command.serial),
        );
        let is_receipt = |message: &Message, payload: &[u8]| {
            message.publisher() == PublisherId::BROKER && message.payload() == payload
        };
        let rows = queue.list(false).await?;
        let messages = rows.iter().filter_map(|it| it.message.as_deref());
        let mut state = CommandState::Unknown;
        for message in messages.skip_while(|it| !is_receipt(it, DESCRIPTION)) {
            let says = |it: Receipt| is_receipt(message, it.payload(&device).as_bytes());
            let properties = PublishProperties::from_forwarded(message.properties());
            if state == CommandState::Unknown {
                state = CommandState::Queued;
            } else if says(Receipt::Delivered) {
                state = CommandState::Delivered;
            } else if says(Receipt::Withdrawn) && state == CommandState::Queued {
                state = CommandState::Withdrawn;
            } else if properties.correlation_data == Some(data.as_bytes())
                && let Some(reply) = publish_id_in(message.payload())
            {
                return Ok((CommandState::Answered(reply), false));
            }
        }
        let expires_at = command.created_at.0 + u64::from(command.expiry_s) * 1000;
        Ok((state, expires_at <= queue.time()?.0))
    }

    async fn locate<'a>(&'a self, client: &'a str) -> Result<Option<Queue<'a>>, Unavailable> {
        Queue::locate(&self.admin, client, self.node, self.partitions).await
    }

    fn session_id(&self) -> String {
        self.client_id(&format!("skein-request-{}", self.command.serial.value()))
    }

    fn client_id(&self, own: &str) -> String {
        format!("tenant:{}:{own}", self.command.tenant)
    }

    fn mounted(&self, topic: &str) -> String {
        mount_of(Some(self.command.tenant)) + topic
    }
}

/// A message of the API with QoS 1.
pub(super) fn message(topic: &str, payload: &[u8]) -> PublishRequest {
    PublishRequest {
        topic: TopicName::try_from(topic).expect("the simulator's topics are valid"),
        payload: payload.into(),
        properties: Box::default(),
        qos: Qos::AtLeastOnce,
        retain: false,
        expiry_s: None,
        serial: Serial::new(0),
    }
}
