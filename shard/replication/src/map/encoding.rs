//! Serialization of epochs, feature levels, and the fields that hold node IDs, which are written in hexadecimal.

pub(crate) mod epoch {
    use cluster_link::link::Epoch;
    use serde::{Deserialize as _, Deserializer, Serializer};

    #[expect(
        clippy::trivially_copy_pass_by_ref,
        reason = "serde passes a reference"
    )]
    pub(crate) fn serialize<S: Serializer>(epoch: &Epoch, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_u64(epoch.0)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Epoch, D::Error> {
        u64::deserialize(from).map(Epoch)
    }
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes references")]
pub(super) mod level {
    use cluster_link::FeatureLevel;
    use serde::{Deserialize as _, Deserializer, Serializer};

    pub(crate) fn is_first(level: &FeatureLevel) -> bool {
        *level == FeatureLevel::FIRST
    }

    pub(crate) fn serialize<S: Serializer>(level: &FeatureLevel, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_u16(level.0)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
        from: D,
    ) -> Result<FeatureLevel, D::Error> {
        u16::deserialize(from).map(FeatureLevel)
    }
}

pub(crate) mod node_id {
    use cluster_link::NodeId;
    use serde::de::Error as _;
    use serde::{Deserialize as _, Deserializer, Serializer};

    pub(crate) fn serialize<S: Serializer>(id: &NodeId, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(&format!("{:032x}", u128::from_be_bytes(id.0)))
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<NodeId, D::Error> {
        NodeId::parse(&String::deserialize(from)?)
            .ok_or_else(|| D::Error::custom("invalid node ID"))
    }
}

pub(crate) mod node_ids {

    use cluster_link::NodeId;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    #[derive(Deserialize, Serialize)]
    struct Id(#[serde(with = "super::node_id")] NodeId);

    pub(crate) fn serialize<'a, S: Serializer>(
        ids: impl IntoIterator<Item = &'a NodeId>,
        to: S,
    ) -> Result<S::Ok, S::Error> {
        to.collect_seq(ids.into_iter().copied().map(Id))
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>, T: FromIterator<NodeId>>(
        from: D,
    ) -> Result<T, D::Error> {
        let ids = Vec::<Id>::deserialize(from)?;
        Ok(ids.into_iter().map(|id| id.0).collect())
    }
}

/// A list, since each node holds its own ID.
pub(super) mod nodes {
    use std::collections::BTreeMap;

    use cluster_link::NodeId;
    use serde::{Deserialize as _, Deserializer, Serializer};

    use crate::map::Node;

    pub(in crate::map) fn serialize<S: Serializer>(
        nodes: &BTreeMap<NodeId, Node>,
        to: S,
    ) -> Result<S::Ok, S::Error> {
        to.collect_seq(nodes.values())
    }

    pub(in crate::map) fn deserialize<'de, D: Deserializer<'de>>(
        from: D,
    ) -> Result<BTreeMap<NodeId, Node>, D::Error> {
        let nodes = Vec::<Node>::deserialize(from)?.into_iter();
        Ok(nodes.map(|it| (it.registration.member.node, it)).collect())
    }
}
