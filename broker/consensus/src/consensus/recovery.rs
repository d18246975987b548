//! Restoring a majority after voters are lost for good.

use std::sync::Arc;

use futures_util::future::join_all;
use tracing::warn;

use super::{ATTEMPT_TIME, Consensus, Shared};
use crate::State;
use crate::group::{Group, Status};
use crate::network::{MemberRequest, Request, call};

impl Consensus {
    /// Founds a new group with the newest state of the reachable members, which then join it. Returns its version.
    ///
    /// # Errors
    ///
    /// In one sentence why not: the group has a majority, this is no core node, or the disk has failed.
    pub async fn recover(&self) -> Result<u64, String> {
        let Shared { host, settings, .. } = &*self.0;
        // The reachable members may have an outdated map, whose in-sync replicas lack committed entries.
        if settings.map.is_some() {
            return Err("recovery is not supported with replicated sessions".to_owned());
        }
        if !settings.is_core {
            return Err(
                "this node is a replicant: set `node.role = core` and restart it first".to_owned(),
            );
        }
        if self
            .ask_leader::<u64>(|| MemberRequest::Version)
            .await
            .is_ok()
        {
            return Err("the core nodes have a majority: there is nothing to recover".to_owned());
        }
        let _replacing = self.0.replacing.lock().await;
        let running = self.running().ok_or("this node has no configuration log")?;
        let peers = host.peers().unwrap_or_default();
        let states = peers
            .iter()
            .map(|peer| call(&**host, &peer.node, &Request::State, ATTEMPT_TIME));
        let states = join_all(states).await.into_iter().flatten();
        let states = states.filter_map(|(status, state): (Status, Arc<State>)| {
            (status.group == Some(running.group)).then_some(state)
        });
        let newest = states.fold(running.state(), |one, other| {
            if other.version > one.version {
                other
            } else {
                one
            }
        });
        let (version, founder) = (newest.version, host.random());
        let group = Group {
            generation: running.group.generation + 1,
            founder,
            ..running.group
        };
        self.replace(founder, group, newest)
            .await
            .map_err(|error| error.to_string())?;
        warn!(
            code = "config_recovered",
            version, "An operator has made this node the first voter of a new configuration group"
        );
        Ok(version)
    }
}
