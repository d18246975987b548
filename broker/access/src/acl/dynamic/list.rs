//! Rule lists in memory, which clients with the same rules share.

use core::ops::Deref;
use std::sync::Arc;

use shard_engine::Principal;

use super::{DynamicRule, RuleScope};

/// The rules of one list, in evaluation order.
#[derive(Debug, Default)]
pub struct ParsedRules {
    rules: Box<[DynamicRule]>,
    weight: usize,
}

/// The content of a client's [`shard_engine::StoredRules`]. An empty list is `None`.
#[derive(Debug)]
pub struct ClientRules {
    /// The rules of its client ID.
    pub client: Option<Arc<ParsedRules>>,
    /// The rules of its user name, which apply only once that is authenticated.
    pub user: Option<Arc<ParsedRules>>,
}

impl ParsedRules {
    /// The total [weight](DynamicRule::weight).
    #[must_use]
    pub const fn weight(&self) -> usize {
        self.weight
    }
}

impl From<Vec<DynamicRule>> for ParsedRules {
    fn from(rules: Vec<DynamicRule>) -> Self {
        Self {
            weight: rules.iter().map(DynamicRule::weight).sum(),
            rules: rules.into(),
        }
    }
}

impl Deref for ParsedRules {
    type Target = [DynamicRule];

    fn deref(&self) -> &[DynamicRule] {
        &self.rules
    }
}

impl ClientRules {
    /// A client's copy of one of its lists.
    pub(super) fn find<'a>(
        principal: &Principal<'a>,
        scope: RuleScope,
    ) -> Option<&'a Arc<ParsedRules>> {
        let copy: &Self = principal.grant?.stored_rules.as_ref()?.downcast_ref()?;
        match scope {
            RuleScope::All => None,
            RuleScope::Client => copy.client.as_ref(),
            RuleScope::User => copy.user.as_ref(),
        }
    }
}
