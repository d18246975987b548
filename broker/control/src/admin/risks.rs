//! What a change of the configuration needs confirmation for.

use serde::{Deserialize, Serialize};

/// The start of the refusal of a change that needs [`ConfigChange::is_confirmed`](crate::ConfigChange::is_confirmed).
pub const UNCONFIRMED: &str = "nothing is changed without confirmation: ";

/// The protection that a change ends and the messages that it deletes, on one node or on several.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
pub struct Risks {
    /// One line for each safeguard that ends.
    pub ended: Vec<String>,
    /// The connected clients, if one of those safeguards concerns clients.
    pub clients: Option<u64>,
    /// One line for each holder of acknowledged messages that loses some.
    pub discards: Vec<String>,
    /// The actions and rules that are deleted at once, even if they have no messages on this node.
    #[serde(skip)]
    pub deleted: Vec<String>,
}

impl Risks {
    /// One line for each risk.
    fn lines(&self) -> Vec<String> {
        let clients = self.clients.map(|it| format!("connected clients: {it}"));
        let ended = self.ended.iter().cloned().chain(clients);
        ended.chain(self.discards.iter().cloned()).collect()
    }

    /// Checks that there is nothing to confirm.
    ///
    /// # Errors
    ///
    /// The refusal, which starts with [`UNCONFIRMED`].
    pub fn check_none(&self) -> Result<(), String> {
        let lines = self.lines();
        if lines.is_empty() {
            Ok(())
        } else {
            Err(format!("{UNCONFIRMED}{}", lines.join("; ")))
        }
    }

    /// The lines for a report. That of a dry run also says that the change will need confirmation.
    #[must_use]
    pub fn warnings(&self, is_dry_run: bool) -> Vec<String> {
        let mut lines = self.lines();
        if is_dry_run && !lines.is_empty() {
            lines.push("this change needs confirmation".to_owned());
        }
        lines
    }

    /// Adds a node that has not told its risks.
    pub(crate) fn add_unknown(&mut self, node: &str) {
        if !self.deleted.is_empty() {
            let deleted = self.deleted.join(", ");
            let line = format!(
                "node {node} has not reported its messages, and may have some of {deleted}"
            );
            self.discards.push(line);
        }
    }

    /// Adds the risks on `node`.
    pub(crate) fn add(&mut self, node: &str, other: Self) {
        self.deleted.extend(other.deleted);
        for line in other.ended {
            if !self.ended.contains(&line) {
                self.ended.push(line);
            }
        }
        if let Some(clients) = other.clients {
            *self.clients.get_or_insert_default() += clients;
        }
        let discards = other.discards.into_iter();
        self.discards
            .extend(discards.map(|line| format!("node {node}: {line}")));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_risks_of_all_nodes_add_up() {
        let of_node = Risks {
            ended: vec!["the ACL ends".to_owned()],
            clients: Some(2),
            discards: vec!["3 messages".to_owned()],
            deleted: Vec::new(),
        };
        let mut all = Risks::default();
        all.add("a", Risks::default());
        assert_eq!(all.check_none(), Ok(()));
        all.add("b", of_node.clone());
        all.add("c", of_node);
        let lines = "the ACL ends; connected clients: 4; node b: 3 messages; node c: 3 messages";
        assert_eq!(all.check_none(), Err(format!("{UNCONFIRMED}{lines}")));
    }
}
