//! The versions of the ACL, and when each may have been in force.

use std::collections::BTreeSet;

use super::{ClientNumber, Seq};

/// What an ACL can deny a client. Topics and filters have the tenant's mount point, and no prefix such as `$share/<group>/`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Right {
    Publish(ClientNumber, String),
    Subscribe(ClientNumber, String),
}

/// One version of the ACL.
#[derive(Clone, Debug)]
pub(crate) struct AclVersion {
    /// It allows all other rights.
    pub(crate) denied: BTreeSet<Right>,
    /// When the operator asked for it: it may be in force from here.
    pub(crate) requested: Seq,
    /// When all shards had confirmed a later one, or the cache time of a backend had passed: it is out of force from here.
    pub(crate) superseded: Option<Seq>,
}

/// The versions of the ACL, oldest first.
#[derive(Debug)]
pub(crate) struct Acl {
    pub(crate) versions: Vec<AclVersion>,
    /// Whether a backend holds it, instead of the shards.
    pub(crate) has_backend: bool,
}

impl Default for Acl {
    /// The first version allows everything.
    fn default() -> Self {
        let first = AclVersion {
            denied: BTreeSet::new(),
            requested: Seq(0),
            superseded: None,
        };
        Self {
            versions: vec![first],
            has_backend: false,
        }
    }
}

impl Acl {
    /// The number of the latest version, from 1.
    pub(crate) fn version(&self) -> u32 {
        u32::try_from(self.versions.len()).expect("a run has few versions")
    }

    pub(crate) fn latest(&self) -> &AclVersion {
        self.versions.last().expect("there is a first version")
    }

    /// Whether only the latest version is in force.
    pub(crate) fn is_settled(&self) -> bool {
        self.versions
            .iter()
            .rev()
            .skip(1)
            .all(|it| it.superseded.is_some())
    }

    /// Whether all versions that may have been in force between two events allow a right.
    pub(crate) fn certainly_allows(&self, right: &Right, from: Seq, to: Seq) -> bool {
        self.between(from, to).all(|it| !it.denied.contains(right))
    }

    /// Whether they all deny it.
    pub(crate) fn certainly_denies(&self, right: &Right, from: Seq, to: Seq) -> bool {
        self.between(from, to).all(|it| it.denied.contains(right))
    }

    fn between(&self, from: Seq, to: Seq) -> impl Iterator<Item = &AclVersion> {
        let begun = self.versions.iter().filter(move |it| it.requested <= to);
        begun.filter(move |it| it.superseded.is_none_or(|end| end > from))
    }
}
