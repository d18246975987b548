//! The handshake message that nodes exchange before they know whether they share a cluster.

use crate::membership::Reader;
use crate::{Levels, NodeId};

/// A node's identity, encrypted with the key alone, which clusters of different names may share.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Introduction {
    /// The node.
    pub node: NodeId,
    /// Whether the node has left its cluster and runs standalone.
    pub has_left: bool,
    /// The cluster's name.
    pub cluster: Box<str>,
    /// The node's name.
    pub name: Box<str>,
    /// The latest link version that it speaks; 0 from a node before version 3.
    pub version: u16,
    /// Its feature levels. An introduction without them is still read, so that its node can be refused by name.
    pub levels: Levels,
}

impl Introduction {
    /// Appends the introduction. Names that are longer than 65,535 bytes are cut.
    pub fn write(&self, out: &mut Vec<u8>) {
        out.extend(self.node.0);
        out.push(self.has_left.into());
        for text in [&self.cluster, &self.name] {
            let length = u16::try_from(text.len()).unwrap_or(u16::MAX);
            out.extend(length.to_be_bytes());
            out.extend(&text.as_bytes()[..length.into()]);
        }
        out.extend(self.version.to_be_bytes());
        self.levels.write(out);
    }

    /// Decodes the message, ignoring fields from later versions; `None` if it is invalid.
    #[must_use]
    pub fn read(bytes: &[u8]) -> Option<Self> {
        let mut reader = Reader(bytes);
        let (node, has_left) = (NodeId(reader.array()?), reader.byte()? != 0);
        let mut text = || {
            let length = u16::from_be_bytes(reader.array()?);
            let text = core::str::from_utf8(reader.take(length.into())?);
            text.ok().map(Into::into)
        };
        Some(Self {
            node,
            has_left,
            cluster: text()?,
            name: text()?,
            version: reader.array().map_or(0, u16::from_be_bytes),
            levels: Levels::read(&mut reader).unwrap_or_default(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_introduction_round_trips() {
        let introduction = Introduction {
            version: 3,
            levels: Levels::default(),
            node: NodeId([7; 16]),
            has_left: true,
            cluster: "skein".into(),
            name: "north-1".into(),
        };
        let mut bytes = Vec::new();
        introduction.write(&mut bytes);
        for end in 0..bytes.len() - 6 {
            assert_eq!(Introduction::read(&bytes[..end]), None);
        }
        bytes.push(1);
        assert_eq!(Introduction::read(&bytes), Some(introduction));
    }
}
