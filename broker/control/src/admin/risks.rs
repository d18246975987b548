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
}

impl Risks {
    /// One line for each risk.
    #[must_use]
    pub fn lines(&self) -> Vec<String> {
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

    /// Adds the risks on `node`.
    pub(crate) fn add(&mut self, node: &str, other: Self) {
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
