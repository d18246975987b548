//! A shard's retained messages in memory, each charged to its tenant.

use core::ops::Deref;
use std::sync::Arc;

use shard_topics::{Retained, RetainedFull, RetainedLimits};
use wire_message::{Instant, Message, TopicRef};

use crate::admission::{TenantLevel, TenantTable};
use crate::rules::tenant_of;

/// [`Retained`], with every change counted.
#[derive(Debug)]
pub(crate) struct RetainedIndex {
    messages: Retained,
    /// Present if tenants are isolated.
    tenants: Option<Arc<TenantTable>>,
}

impl RetainedIndex {
    pub(crate) const fn new(limits: RetainedLimits, tenants: Option<Arc<TenantTable>>) -> Self {
        Self {
            messages: Retained::new(limits),
            tenants,
        }
    }

    /// Whether a message fits the limits of its tenant. At a limit, it can still replace one that is no smaller.
    pub(crate) fn fits_tenant(&self, message: &Message) -> bool {
        let tenants = self.tenants.as_deref();
        tenants.is_none_or(|tenants| fits(tenants, &self.messages, message))
    }

    /// See [`Retained::set`]. It ignores the tenant's limits, because other nodes and the store hold what was admitted before.
    pub(crate) fn set(&mut self, message: Arc<Message>) -> Result<(), RetainedFull> {
        let Some(tenants) = &self.tenants else {
            return self.messages.set(message).map(drop);
        };
        if let Some(old) = self.messages.set(Arc::clone(&message))? {
            charge(tenants, &old, -1);
        }
        charge(tenants, &message, (!message.payload().is_empty()).into());
        Ok(())
    }

    /// See [`Retained::clear`].
    pub(crate) fn clear(&mut self, topic: TopicRef<'_>) -> Option<Arc<Message>> {
        let old = self.messages.clear(topic)?;
        if let Some(tenants) = &self.tenants {
            charge(tenants, &old, -1);
        }
        Some(old)
    }

    /// See [`Retained::expire`].
    pub(crate) fn expire(
        &mut self,
        now: Instant,
        limit: usize,
        mut gone: impl FnMut(&Arc<Message>),
    ) -> usize {
        let tenants = self.tenants.as_deref();
        self.messages.expire(now, limit, |message| {
            if let Some(tenants) = tenants {
                charge(tenants, message, -1);
            }
            gone(message);
        })
    }

    /// See [`Retained::set_limits`].
    pub(crate) const fn set_limits(&mut self, limits: RetainedLimits) {
        self.messages.set_limits(limits);
    }
}

impl Deref for RetainedIndex {
    type Target = Retained;

    fn deref(&self) -> &Retained {
        &self.messages
    }
}

fn fits(tenants: &TenantTable, messages: &Retained, message: &Message) -> bool {
    let name = tenant_of(message.topic().as_str());
    let Some(tenant) = name.and_then(|it| tenants.find_or_add(it)) else {
        return true;
    };
    let (limits, bytes) = (tenant.settings(), message.cost_bytes() as u64);
    // An expired message counts until it is swept.
    let old = || messages.get(message.topic(), Instant::ZERO);
    let is_full = tenant.level(TenantLevel::RetainedMessages) >= limits.retained_messages_max;
    let held = tenant.level(TenantLevel::RetainedBytes);
    let excess = (held + bytes).saturating_sub(limits.retained_bytes_max.max(held));
    !is_full && excess == 0 || old().is_some_and(|it| it.cost_bytes() as u64 >= excess)
}

fn charge(tenants: &TenantTable, message: &Message, count: i64) {
    let name = tenant_of(message.topic().as_str());
    if let Some(tenant) = name.and_then(|it| tenants.find_or_add(it)) {
        let bytes = (message.cost_bytes() as u64).cast_signed();
        tenant.add(TenantLevel::RetainedMessages, count);
        tenant.add(TenantLevel::RetainedBytes, count * bytes);
    }
}
