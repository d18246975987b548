//! Asking every live node whether it can apply a change, before that is committed.

use core::time::Duration;
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::sync::Arc;

use axum::Router;
use axum::body::Bytes;
use axum::extract::DefaultBodyLimit;
use axum::routing::post;
use broker_config::{Changes, Origin, Owner, Scope, is_at_or_below};
use broker_consensus::{Applied, Entry, Values};
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::{Attempt, ChangeError};
use crate::admin::reload::{self, ConfigAction, ConfigChange, SharedConfig};
use crate::admin::risks::Risks;
use crate::admin::state::Shared;
use crate::cluster::{Cluster, MemberState, MemberView};
use crate::sync::read_locked;

const PATH: &str = "/node/check";

/// How long a node may take to check a change.
const CHECK_TIMEOUT: Duration = Duration::from_secs(10);

/// Size of a request, which holds at most 1 MiB of values as JSON. Larger: the node applies the change unchecked.
const REQUEST_BYTES_MAX: usize = 16 << 20;

/// New entries by key; `None` removes one.
pub(super) type Difference = BTreeMap<String, Option<Entry>>;

#[derive(Deserialize, Serialize)]
struct CheckRequest {
    /// The configuration that the change builds on.
    lineage: u64,
    version: u64,
    difference: Difference,
    /// The keys whose values must be in force afterwards.
    keys: Vec<String>,
    is_explicit: bool,
    /// Whether it applies a file.
    is_file: bool,
}

/// What a node says of a change.
#[derive(Deserialize, Serialize)]
pub(super) struct Verdict {
    /// Its risks there, or why the node cannot apply it.
    pub(super) result: Result<Risks, String>,
    /// Whether the node has failed to apply the present version. It then holds up no change, such as a revocation.
    pub(super) is_behind: bool,
    /// Why one of the values would have no effect there.
    pub(super) overridden: Option<String>,
    /// The keys that already wait for a restart.
    pub(super) needs_restart: Vec<String>,
    /// The keys that would get another value there.
    pub(super) differing: Vec<String>,
}

/// A node's answer.
pub(super) enum Answer {
    Verdict(Verdict),
    /// It is down, or nothing listens at its address.
    Absent,
    /// It has not answered.
    Silent,
    /// It was not asked, or is of the previous release.
    Unknown,
}

/// The entries in which `after` differs from `before`.
pub(super) fn difference(before: &Values, after: &Values) -> Difference {
    let removed = before.keys().filter(|key| !after.contains_key(*key));
    let set = after.iter().filter(|it| before.get(it.0) != Some(it.1));
    let removed = removed.map(|key| (key.clone(), None));
    let set = set.map(|(key, entry)| (key.clone(), Some(entry.clone())));
    removed.chain(set).collect()
}

/// The keys to which `change` gives the same value on all nodes.
pub(super) fn keys_of(change: &ConfigChange) -> Vec<String> {
    let set = change.values.iter().filter(|(_, value)| value.is_some());
    let keys = set.map(|it| it.0);
    let keys = keys.chain(change.unchanged_keys.iter().flatten());
    let keys = keys.filter_map(|key| Changes::key(key));
    keys.filter(|key| Owner::of(key) == Owner::Cluster)
        .collect()
}

/// Asks the other nodes about `values`, which `change` makes of `base`.
pub(super) async fn ask_all(
    cluster: &Cluster,
    (base, values): (&Applied, &Values),
    change: &ConfigChange,
) -> Vec<(MemberView, Answer)> {
    let request = CheckRequest {
        lineage: base.lineage,
        version: base.state.version,
        difference: difference(&base.state.values, values),
        keys: keys_of(change),
        is_explicit: change.restores.is_none(),
        is_file: change.unchanged_keys.is_some(),
    };
    let text = serde_json::to_vec(&request).unwrap_or_default();
    let ask = async |member: MemberView| {
        let post = || timeout(CHECK_TIMEOUT, cluster.post(member.id, PATH, text.clone()));
        if member.state == MemberState::Down {
            return (member, Answer::Absent);
        }
        // Accounts are applied apart from other settings, and no node may delay their revocation.
        if change.is_about_accounts() {
            return (member, Answer::Unknown);
        }
        let answer = match post().await {
            // A pooled connection may have outlived its process.
            Ok(Err(_)) => post().await,
            first => first,
        };
        let answer = match answer {
            Ok(Ok(body)) => serde_json::from_slice(&body).map_or(Answer::Unknown, Answer::Verdict),
            Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => Answer::Absent,
            Ok(Err(_)) | Err(_) => Answer::Silent,
        };
        (member, answer)
    };
    let mut pending = Vec::new();
    for member in cluster.view().members {
        if member.is_expected() {
            pending.push(ask(member));
        }
    }
    join_all(pending).await
}

/// Adds the risks on the other nodes to `risks`.
///
/// # Errors
///
/// Names the nodes that refuse the change, or one that is up and has not answered.
pub(super) fn gather(
    cluster: &Cluster,
    answers: &[(MemberView, Answer)],
    risks: &mut Risks,
) -> Result<(), ChangeError> {
    let mut refusals = Vec::new();
    for (member, answer) in answers {
        let verdict = match answer {
            Answer::Verdict(verdict) => verdict,
            Answer::Silent if is_up(cluster, member) => {
                return Err(ChangeError::Unavailable(format!(
                    "nothing is changed, because node {} is up and has not checked the change; try again, or stop that node",
                    member.name
                )));
            }
            Answer::Absent | Answer::Silent | Answer::Unknown => {
                risks.add_unknown(&member.name);
                continue;
            }
        };
        match &verdict.result {
            Ok(more) => risks.add(&member.name, more.clone()),
            Err(_) if verdict.is_behind => risks.add_unknown(&member.name),
            Err(why) => refusals.push(format!("node {}: {why}", member.name)),
        }
    }
    if refusals.is_empty() {
        return Ok(());
    }
    let refusals = refusals.join("; ");
    Err(ChangeError::Refused(format!(
        "nothing is changed, because not every node can apply it: {refusals}"
    )))
}

/// Whether gossip still reports `member` as up.
pub(super) fn is_up(cluster: &Cluster, member: &MemberView) -> bool {
    let mut members = cluster.view().members.into_iter();
    members.any(|it| it.id == member.id && it.state == MemberState::Up)
}

/// The route on which this node answers [`ask_all`].
pub(super) fn route(shared: Arc<Shared>) -> Router {
    let answer = move |body: Bytes| async move {
        let request = serde_json::from_slice(&body).ok()?;
        let verdict = timeout(2 * CHECK_TIMEOUT, check(&shared, request)).await;
        serde_json::to_vec(&verdict.ok()??).ok()
    };
    let answer = move |body| async move { answer(body).await.unwrap_or_default() };
    let limit = DefaultBodyLimit::max(REQUEST_BYTES_MAX);
    Router::new().route(PATH, post(answer).layer(limit))
}

/// `None` if the node is stopping.
async fn check(shared: &Shared, request: CheckRequest) -> Option<Verdict> {
    let reached = shared
        .configuration
        .reached(request.lineage, request.version);
    let attempt = timeout(CHECK_TIMEOUT / 2, reached).await.ok().flatten();
    let behind = attempt.as_ref().map_or_else(
        || Some("it has not received the present version".to_owned()),
        |it| it.error.clone(),
    );
    let overridden = overridden(shared, &request.keys, false);
    let result = match attempt.filter(|_| !request.difference.is_empty()) {
        Some(Attempt { applied, .. }) => validate(shared, &applied, request).await,
        None => behind
            .clone()
            .map_or_else(|| Ok((Risks::default(), Vec::new())), Err),
    };
    let (result, differing) = match result {
        Ok((risks, differing)) => (Ok(risks), differing),
        Err(_) if shared.reload.is_closed() => return None,
        Err(why) => (Err(why), Vec::new()),
    };
    Some(Verdict {
        result,
        is_behind: behind.is_some(),
        overridden,
        needs_restart: shared.pending_keys(),
        differing,
    })
}

/// The risks of the change on this node, and the keys that would get another value.
async fn validate(
    shared: &Shared,
    base: &Applied,
    request: CheckRequest,
) -> Result<(Risks, Vec<String>), String> {
    let mut values = base.state.values.clone();
    for (key, entry) in request.difference {
        match entry {
            Some(entry) => values.insert(key, entry),
            None => values.remove(&key),
        };
    }
    let config = SharedConfig {
        lineage: base.state.scope(base.lineage),
        origin: base.state.origin,
        values,
        change: None,
        is_explicit: request.is_explicit,
    };
    let (sender, checked) = oneshot::channel();
    reload::request(&shared.reload, ConfigAction::Check(config, sender)).await?;
    let (risks, differing) = checked.await.map_err(|error| error.to_string())?;
    let config = shared.config();
    let in_file = config
        .iter()
        .filter(|it| matches!(it.origin, Origin::File { .. }));
    let mut replaced =
        in_file.filter(|it| request.is_file && differing.binary_search(&it.path).is_ok());
    match replaced.find(|it| Owner::of(&it.path) == Owner::NodeOrCluster) {
        Some(own) => Err(format!(
            "its own file sets `{}`; move that key from the applied file to the file of each node",
            own.path
        )),
        None => Ok((risks, differing)),
    }
}

/// Says how this node overrides one of `keys`. On the node that receives the change, only values set with `node=` remain.
pub(super) fn overridden(shared: &Shared, keys: &[String], is_origin: bool) -> Option<String> {
    let overlaps = |own: &str| {
        let mut keys = keys.iter();
        keys.any(|key| is_at_or_below(own, key) || is_at_or_below(key, own))
            && Owner::of(own) == Owner::Cluster
    };
    for value in &*shared.config() {
        let key = value.path.split('[').next().unwrap_or_default();
        if let Origin::Variable { name } = &value.origin
            && overlaps(key)
        {
            return Some(format!("the environment variable {name} sets `{key}`"));
        }
    }
    let own_keys = read_locked(&shared.configuration.own_keys);
    let mut own = own_keys.iter().filter(|(_, scope)| match scope {
        Scope::Cluster(_) => false,
        Scope::Inherited => !is_origin,
        Scope::Node => true,
    });
    let (key, _) = own.find(|(key, _)| overlaps(key))?;
    Some(format!("it keeps a value of its own for `{key}`"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_and_a_verdict_match_their_samples() {
        let sample = r#"{"lineage":1,"version":2,"difference":{"a":{"value":"1","by":"b","at":"c"},"d":null},"keys":["a"],"is_explicit":true,"is_file":false}"#;
        let request: CheckRequest = serde_json::from_str(sample).unwrap();
        assert_eq!(serde_json::to_string(&request).unwrap(), sample);
        let sample = r#"{"result":{"Ok":{"ended":["e"],"clients":1,"discards":[]}},"is_behind":false,"overridden":null,"needs_restart":["a"],"differing":["b"]}"#;
        let verdict: Verdict = serde_json::from_str(sample).unwrap();
        assert_eq!(serde_json::to_string(&verdict).unwrap(), sample);
    }
}
