//! An ended session stays ended: a session created after a restart gets no message from before it.
//!
//! Source: \[v5 3.1.2-4\], \[v5 4.1.0-2\], \[v311 3.1.2-6\], and design/persistence.md: a message is
//! deleted once no session references it.

use crate::history::{Delivery, History, Session};
use crate::violation::{Checked, ensure};

/// Checks the property for every delivery after a restart.
pub(super) fn check(history: &History) -> Checked {
    for session in &history.sessions {
        // Messages of an ended member session may be redispatched.
        if session.is_member() {
            continue;
        }
        let mut starts = history.restarts.iter().rev();
        let Some(start) = starts.find(|start| start.seq < session.begun) else {
            continue;
        };
        let is_old = |delivery: &&Delivery| {
            let message = delivery.message.map(|id| history.message(id));
            let sent = message.filter(|message| message.delay_s.is_none());
            let sent = sent.and_then(|message| message.transmissions.last());
            !delivery.retain && sent.is_some_and(|last| last.sent < start.seq)
        };
        let found = session.deliveries.iter().find(is_old);
        ensure(found.is_none(), "ended_sessions", || {
            let Session { client, begun, .. } = session;
            format!(
                "{client:?}, whose session began at {begun:?}, got {found:?} from before a start"
            )
        })?;
    }
    Ok(())
}
