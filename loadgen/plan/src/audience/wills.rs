//! Computes the expected deliveries of wills.

use wire_message::FilterTarget;

use super::topics::Topics;
use crate::{Group, Plan, PlanError, Reading, RunId, Subscription};

/// The will deliveries that a broker must make.
#[derive(Clone, Debug, Default)]
pub(super) struct Wills {
    /// By client; empty if there are no wills.
    copies: Vec<u32>,
    /// Indices of the groups that must receive wills.
    subscribers: Vec<u16>,
}

impl Wills {
    /// Excludes churning groups, slow readers and shared subscriptions, where delivery is not
    /// guaranteed. Overlapping subscriptions count once, because a broker may deliver one copy or
    /// two.
    pub(super) fn new(plan: &Plan, run: RunId) -> Result<Self, PlanError> {
        let topics = Topics::of_wills(plan, run)?;
        let mut wills = Self::default();
        if topics.is_empty() {
            return Ok(wills);
        }
        wills.copies = vec![0; plan.clients() as usize];
        for (at, group) in (0..).zip(&plan.groups) {
            if group.churn.is_some() || group.reading != Reading::Full {
                continue;
            }
            let mut most = vec![0_u32; wills.copies.len()];
            for subscription in &group.subscribe {
                let copies = copies(&topics, group, subscription, plan, run);
                for (most, copies) in most.iter_mut().zip(copies) {
                    *most = copies.max(*most);
                }
            }
            if most.iter().any(|copies| *copies > 0) {
                wills.subscribers.push(at);
            }
            for (all, own) in wills.copies.iter_mut().zip(most) {
                *all += own;
            }
        }
        Ok(wills)
    }

    pub(super) fn copies(&self, client: u32) -> u32 {
        self.copies.get(client as usize).copied().unwrap_or(0)
    }

    pub(super) fn subscribers(&self) -> &[u16] {
        &self.subscribers
    }
}

/// How many clients of `group` get each client's will by this subscription.
fn copies(
    topics: &Topics,
    group: &Group,
    subscription: &Subscription,
    plan: &Plan,
    run: RunId,
) -> Vec<u32> {
    let mut copies = vec![0; plan.clients() as usize];
    // A constant filter is evaluated once for the whole group.
    let (each, template_contexts) = if group.is_uniform(subscription) {
        (group.clients, 1)
    } else {
        (1, usize::MAX)
    };
    for variables in group
        .template_contexts(run, plan.seed)
        .take(template_contexts)
    {
        let text = subscription.filter.text(&variables);
        if let Ok(FilterTarget::Plain(filter) | FilterTarget::Exclusive(filter)) =
            FilterTarget::parse(&text)
        {
            for client in topics.matching(&group.tenant_of(&variables), filter).iter() {
                copies[client as usize] += each;
            }
        }
    }
    copies
}
