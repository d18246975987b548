//! The requests between members, as JSON.

use core::time::Duration;
use std::sync::Arc;

use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::type_config::alias::{LogIdOf, SnapshotMetaOf, SnapshotOf, VoteOf};
use openraft::{RaftNetworkFactory, RaftNetworkV2, Snapshot};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::consensus::Running;
use crate::group::{Member, Status};
use crate::raft::{Change, validate_entries};
use crate::{Host, Proposal, Report, State, Types, voters};

/// A request to a node. The response is `Result<T, String>`.
#[derive(Debug, Deserialize, Serialize)]
pub(crate) enum Request {
    /// Asks for its [`Status`].
    Status,
    /// Asks for its status and its state together.
    State,
    /// Addressed to the member with this Raft ID. IDs are random, so this also names the group.
    Member(u64, Box<MemberRequest>),
    /// Addressed to its partition controller.
    Report(Box<Report>),
    /// Forwarded to its leader: see [`MemberRequest::Adopt`].
    Adopt(Box<(Status, Arc<State>)>),
    /// The voter with this Raft ID is shutting down.
    Stopping(u64),
}

#[derive(Debug, Deserialize, Serialize)]
pub(crate) enum MemberRequest {
    Append(AppendEntriesRequest<Types>),
    PreVote(VoteRequest<Types>),
    Vote(VoteRequest<Types>),
    Snapshot(VoteOf<Types>, SnapshotMetaOf<Types>, Arc<State>),
    Transfer(TransferLeaderRequest<Types>),
    /// To the leader: the latest version, confirmed by a majority.
    Version,
    /// To the leader.
    Propose(Proposal),
    /// To the leader: the member with this ID leaves.
    Retire(u64),
    /// To the leader: the configuration of a joining node, which replaces the group's if it prevails.
    Adopt(Box<(Status, Arc<State>)>),
}

/// The reply to [`MemberRequest::Append`].
#[derive(Debug, Deserialize, Serialize)]
pub(crate) enum AppendReply {
    Success,
    /// The entries up to this one are accepted.
    PartialSuccess(Option<LogIdOf<Types>>),
    /// The entry before them is missing.
    Conflict,
    HigherVote(VoteOf<Types>),
}

impl AppendReply {
    /// A follower accepts all entries or none.
    const fn of(result: &AppendResult<Types>) -> Self {
        match result {
            Ok(_) => Self::Success,
            Err(AppendError::Conflict { .. }) => Self::Conflict,
            Err(AppendError::HigherVote(vote)) => Self::HigherVote(*vote),
        }
    }

    /// Its meaning for a request whose entries follow `previous` and end with `last`. `None` if it cannot answer that request.
    fn into_result(
        self,
        previous: Option<LogIdOf<Types>>,
        last: Option<LogIdOf<Types>>,
    ) -> Option<AppendResult<Types>> {
        match self {
            Self::Success => Some(Ok(last)),
            Self::PartialSuccess(id) => (previous..=last).contains(&id).then_some(Ok(id)),
            Self::Conflict => {
                previous.map(|log_id| Err(AppendError::Conflict { log_id, hint: None }))
            }
            Self::HigherVote(vote) => Some(Err(AppendError::HigherVote(vote))),
        }
    }
}

impl Request {
    /// Whether the request or its response may contain configuration values, which include secrets.
    pub(crate) fn carries_configuration(&self) -> bool {
        match self {
            Self::Status | Self::Report(_) | Self::Stopping(_) => false,
            Self::State | Self::Adopt(_) => true,
            Self::Member(_, request) => match &**request {
                MemberRequest::Append(request) => !request.entries.is_empty(),
                MemberRequest::Snapshot(..)
                | MemberRequest::Propose(_)
                | MemberRequest::Adopt(_) => true,
                MemberRequest::PreVote(_)
                | MemberRequest::Vote(_)
                | MemberRequest::Transfer(_)
                | MemberRequest::Version
                | MemberRequest::Retire(_) => false,
            },
        }
    }
}

pub(crate) fn json<T: Serialize, E: ToString>(result: Result<T, E>) -> Result<Value, String> {
    let value = result.map_err(|error| error.to_string())?;
    serde_json::to_value(value).map_err(|error| error.to_string())
}

/// Sends a request and waits for the response for up to `time`.
pub(crate) async fn call<T: DeserializeOwned>(
    host: &dyn Host,
    node: &str,
    request: &Request,
    time: Duration,
) -> Result<T, String> {
    let may_compress = !request.carries_configuration();
    let request = serde_json::to_vec(request).map_err(|error| error.to_string())?;
    let response = tokio::time::timeout(time, host.call(node, request, may_compress)).await;
    let response = response.map_err(|_| "the request timed out".to_owned())?;
    let response = response.map_err(|error| error.to_string())?;
    serde_json::from_slice(&response).map_err(|error| error.to_string())?
}

impl MemberRequest {
    pub(crate) async fn serve(self, running: &Running) -> Result<Value, String> {
        let raft = &running.raft;
        match self {
            Self::Append(request) => {
                validate_entries(request.prev_log_id, &request.entries)?;
                let result = raft.append_entries(request).await;
                json(result.as_ref().map(AppendReply::of))
            }
            Self::PreVote(request) => json(raft.pre_vote(request).await),
            Self::Vote(request) => json(raft.vote(request).await),
            Self::Snapshot(vote, meta, _) if !running.can_install(&vote, meta.last_log_id) => {
                Err("the snapshot contradicts its leader's vote or the applied entries".to_owned())
            }
            Self::Snapshot(vote, meta, snapshot) => {
                snapshot.validate()?;
                let snapshot = Snapshot { meta, snapshot };
                json(raft.install_full_snapshot(vote, snapshot).await)
            }
            Self::Transfer(request) => json(raft.handle_transfer_leader(request).await),
            Self::Version => {
                let confirmed = running.confirm_leadership().await;
                json(confirmed.map(|()| running.state().version))
            }
            Self::Propose(proposal) => {
                let written = raft.client_write(Change::Configuration(proposal)).await;
                json(written.map(|it| it.data))
            }
            Self::Adopt(offer) => {
                let (base, (status, state)) = (running.state().version, *offer);
                if status.compare_configurations(&running.status()).is_le() {
                    return Ok(Value::Null);
                }
                let written = raft
                    .client_write(Change::Adopt { base, state })
                    .await
                    .map_err(|error| error.to_string())?;
                json(written.data.map(drop).ok_or("another change came first"))
            }
            Self::Retire(id) => json(voters::retire(running, id).await),
        }
    }
}

/// Makes a [`Connection`] for each member.
pub(crate) struct Network(pub(crate) Arc<dyn Host>);

pub(crate) struct Connection {
    host: Arc<dyn Host>,
    id: u64,
    node: String,
}

impl RaftNetworkFactory<Types> for Network {
    type Network = Connection;

    async fn new_client(&mut self, id: u64, member: &Member) -> Connection {
        let (host, node) = (Arc::clone(&self.0), member.node.clone());
        Connection { host, id, node }
    }
}

impl Connection {
    /// The request has its own task, because cancelling it would close its connection. After one late reply, each
    /// retry would then have to fit a handshake into the same timeout.
    async fn call<T: DeserializeOwned + Send + 'static>(
        &self,
        request: MemberRequest,
        option: &RPCOption,
    ) -> Result<T, Unreachable<Types>> {
        let request = Request::Member(self.id, Box::new(request));
        // An append may wait for a slow disk much longer than a heartbeat interval.
        let time = option.hard_ttl().max(Duration::from_secs(2));
        let (host, node) = (Arc::clone(&self.host), self.node.clone());
        let task = tokio::spawn(async move { call(&*host, &node, &request, time).await });
        let response = task.await.unwrap_or_else(|error| Err(error.to_string()));
        response.map_err(Unreachable::from_string)
    }
}

impl RaftNetworkV2<Types> for Connection {
    type SnapshotData = Arc<State>;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Result<AppendResult<Types>, RPCError<Types>> {
        let (previous, last) = (request.prev_log_id, request.last_log_id());
        let reply: AppendReply = self.call(MemberRequest::Append(request), &option).await?;
        let result = reply.into_result(previous, last);
        Ok(result.ok_or_else(|| Unreachable::from_string("the reply does not fit the request"))?)
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let request = MemberRequest::Vote(request);
        Ok(self.call(request, &option).await?)
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let request = MemberRequest::PreVote(request);
        Ok(self.call(request, &option).await?)
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RPCError<Types>> {
        Ok(self.call(MemberRequest::Transfer(request), &option).await?)
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<Types>,
        snapshot: SnapshotOf<Types, Arc<State>>,
        _cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let request = MemberRequest::Snapshot(vote, snapshot.meta, snapshot.snapshot);
        Ok(self.call(request, &option).await?)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_vote_request_of_the_previous_release_names_the_leader_that_hands_over() {
        let vote = |term: u64| json!({"leader_id": {"term": term, "node_id": u64::MAX}, "committed": true});
        let sent = json!({
            "vote": vote(2), "last_log_id": null,
            "leadership_transfer_from": vote(1), "leadership_transfer": true,
        });
        let request: VoteRequest<Types> = serde_json::from_str(&sent.to_string()).unwrap();
        assert_eq!(json!(request.leadership_transfer_from), vote(1));
    }

    #[test]
    fn a_reply_to_an_append_counts_only_if_it_fits_the_request() {
        let id = |index: u64| {
            let id = json!({"leader_id": {"term": 1, "node_id": 7}, "index": index});
            Some(serde_json::from_value(id).unwrap())
        };
        let result = |reply: AppendReply, previous| reply.into_result(previous, id(6));
        assert_eq!(result(AppendReply::Success, id(4)), Some(Ok(id(6))));
        assert_eq!(
            result(AppendReply::PartialSuccess(id(5)), id(4)),
            Some(Ok(id(5)))
        );
        assert_eq!(result(AppendReply::PartialSuccess(id(7)), id(4)), None);
        assert!(matches!(result(AppendReply::Conflict, id(4)), Some(Err(_))));
        assert_eq!(result(AppendReply::Conflict, None), None);
    }
}
