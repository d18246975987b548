//! Node IDs.

use core::fmt;

use hex::FromHex;

/// A node's identity: 128 random bits, generated once and stored in its data directory.
///
/// It survives changes of name and address. The all-zero ID is reserved.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeId(pub [u8; 16]);

impl NodeId {
    /// Stands for a node whose id is not known yet.
    pub(crate) const UNKNOWN: Self = Self([0; 16]);

    /// Parses 32 hexadecimal digits; `None` if they are invalid or all zero.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let id = Self(FromHex::from_hex(text).ok()?);
        (id != Self::UNKNOWN).then_some(id)
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

impl fmt::Debug for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "NodeId({self})")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_is_read_as_it_is_written() {
        let id = NodeId(core::array::from_fn(|at| {
            u8::try_from(at * 16).expect("small")
        }));
        assert_eq!(NodeId::parse(&id.to_string()), Some(id));
        for text in ["", "00", &"0".repeat(32), &"g".repeat(32), &"1".repeat(33)] {
            assert_eq!(NodeId::parse(text), None, "{text}");
        }
    }
}
