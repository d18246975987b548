//! The one guard of all changes: what would end protection or delete acknowledged messages.

use std::fs;
use std::path::{Path, PathBuf};

use broker_config::{Affected, Changes, Config, Loss, PROTECTION_FILE, Protection};
use broker_control::{ConfigChange, Risks, write_private};
use broker_integration::Catalog;

use super::Reload;
use super::layers::Layers;

/// The protection of the last configuration, and its record in the data directory, which the next start compares with.
pub(super) struct ProtectionRecord {
    path: PathBuf,
    pub(super) last: Protection,
}

impl ProtectionRecord {
    pub(super) fn new(config: &Config) -> Self {
        let record = Self {
            path: Path::new(&config.node.data_dir).join(PROTECTION_FILE),
            last: Protection::of(config),
        };
        record.restore();
        record
    }

    pub(super) fn set(&mut self, next: Protection) {
        self.last = next;
        self.restore();
    }

    /// Records only what `next` keeps, so that the broker can start again at any step of a change.
    pub(super) fn narrow(&self, next: &Config) {
        self.write(&self.last.kept_by(next));
    }

    /// Undoes [`Self::narrow`].
    pub(super) fn restore(&self) {
        self.write(&self.last);
    }

    fn write(&self, protection: &Protection) {
        let content = protection.to_string().into_bytes();
        if fs::read(&self.path).ok().as_ref() != Some(&content)
            && write_private(&self.path, &content).is_err()
        {
            // An outdated record could refuse the next start.
            _ = fs::remove_file(&self.path);
        }
    }
}

impl Reload {
    /// The risks of `next` on this node. Only an explicit change deletes buffers at once. `more` are further losses.
    pub(super) async fn risks(
        &self,
        next: &Config,
        (catalog, is_explicit): (&Catalog, bool),
        more: Vec<Loss>,
    ) -> Risks {
        let mut losses = self.protection.last.losses(next);
        let more: Vec<_> = more.into_iter().filter(|it| !losses.contains(it)).collect();
        losses.extend(more);
        let mut risks = Risks {
            discards: self.integration.discards(catalog, is_explicit),
            ..Risks::default()
        };
        if is_explicit {
            risks.deleted = deleted(&self.config, next);
        }
        if let Some(broker) = &self.broker
            && losses.iter().any(|it| it.affected == Affected::Clients)
        {
            risks.clients = Some(broker.snapshot().await.gauges().live_connections);
        }
        let users = self.access.control.dynamic.users.len();
        let describe = |Loss { effect, affected }| match affected {
            Affected::StoredUsers => {
                (users > 0).then(|| format!("{effect}; stored users: {users}"))
            }
            Affected::Clients | Affected::Others => Some(effect),
        };
        risks.ended = losses.into_iter().filter_map(describe).collect();
        risks
    }

    /// What a change of the node's own values hides of the cluster's values that the node has yet to apply. `changes` are
    /// those before and after `request`.
    pub(super) async fn hidden_losses(
        &self,
        request: &ConfigChange,
        changes: [&Changes; 2],
    ) -> Vec<Loss> {
        let Some(latest) = self.unapplied.as_ref().filter(|_| request.is_node_only) else {
            return Vec::new();
        };
        let [before, after] = changes.map(|it| Layers::of_node(it, Some(latest)).merged());
        match (
            self.load_snapshot(before).await,
            self.load_snapshot(after).await,
        ) {
            (Ok(before), Ok(after)) => Protection::of(&before.config).losses(&after.config),
            (Err(_), _) | (_, Err(_)) => Vec::new(),
        }
    }
}

/// The actions and rules that `after` lacks. Streams and queues outlast their declarations.
fn deleted(before: &Config, after: &Config) -> Vec<String> {
    let actions = [before, after].map(|it| &it.actions.0);
    let rules = [before, after].map(|it| &it.rule_engine.rules.0);
    let kinds = [("action", actions), ("rule", rules)].into_iter();
    let deleted = kinds.flat_map(|(kind, [before, after])| {
        let ids = before.keys().filter(|id| !after.contains_key(*id));
        ids.map(move |id| format!("{kind} {id}"))
    });
    deleted.collect()
}
