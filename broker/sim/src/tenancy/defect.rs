//! Defects in the simulated control plane, which test the properties of tenants, the ACL and commands.

use std::collections::BTreeSet;
use std::sync::Arc;

use shard_engine::{AdminQuery, ControlInput, Grant, Receipt};

use super::api::message;
use super::policy::grant;
use super::roles::{self, TENANTS};
use crate::history::{Acl, Right};

/// An injected defect that both kinds of run must detect. It takes effect at every opportunity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TenancyDefect {
    /// A command is accepted, and does not reach its topic.
    CommandLost,
    /// A later denial of a stored wildcard subscription is never lifted.
    DenialKept,
    /// The denials of publishes have no effect.
    PublishDenialIgnored,
    /// The commands of one device have their receipt from the start.
    ReceiptForged,
    /// The receipts of commands are lost.
    ReceiptsLost,
    /// The denials of subscriptions have no effect.
    SubscribeDenialIgnored,
    /// A tenant's name is cut to that of another.
    TenantTruncated,
}

impl TenancyDefect {
    /// Every defect.
    pub const ALL: [Self; 7] = [
        Self::CommandLost,
        Self::DenialKept,
        Self::PublishDenialIgnored,
        Self::ReceiptForged,
        Self::ReceiptsLost,
        Self::SubscribeDenialIgnored,
        Self::TenantTruncated,
    ];

    /// The rights that the latest ACL denies, subject to a defect.
    pub(super) fn denied(defect: Option<Self>, acl: &Acl) -> BTreeSet<Right> {
        let is_subscribe = |right: &Right| matches!(right, Right::Subscribe(..));
        let mut denied = acl.latest().denied.clone();
        match defect {
            Some(Self::DenialKept) => {
                // A client that never gets its subscription would show before a loss does.
                let is_kept = |right: &&Right| matches!(right, Right::Subscribe(client, filter) if filter.ends_with('#') && roles::all().any(|it| it.number == *client && it.is_stored()));
                let earlier = acl.versions.iter().skip(4).flat_map(|it| &it.denied);
                denied.extend(earlier.filter(is_kept).cloned());
            }
            Some(Self::PublishDenialIgnored) => denied.retain(is_subscribe),
            Some(Self::SubscribeDenialIgnored) => denied.retain(|it| !is_subscribe(it)),
            _ => {}
        }
        denied
    }

    /// The result of an authentication, subject to a defect.
    pub(super) fn grant(defect: Option<Self>, username: Option<&str>, client: &str) -> Grant {
        if defect == Some(Self::TenantTruncated) && username == Some(TENANTS[1]) {
            // With another client ID, no takeover gives the defect away.
            return Grant {
                client_id: Some(format!("other-{client}").into()),
                ..grant(Some(TENANTS[0]))
            };
        }
        grant(username)
    }

    /// Applies the defect to a query of the API.
    pub(super) fn corrupt_query(self, input: &mut ControlInput) {
        let ControlInput::Query { query, .. } = input else {
            return;
        };
        match (self, query) {
            (Self::CommandLost, AdminQuery::Publish(all)) => {
                all[0].topic = message("lost", &[]).topic;
            }
            (Self::ReceiptForged, AdminQuery::CopySession(copy)) => {
                let device = format!("tenant:{}:lock", TENANTS[1]);
                let (receipts, payload) = (
                    &copy.subscriptions[0].0,
                    Receipt::Delivered.payload(&device),
                );
                let receipt = message(receipts, payload.as_bytes());
                Arc::make_mut(copy).messages.push(Arc::new(receipt));
            }
            (Self::ReceiptsLost, AdminQuery::CopySession(copy)) => {
                Arc::make_mut(copy).subscriptions.remove(0);
            }
            _ => {}
        }
    }
}
