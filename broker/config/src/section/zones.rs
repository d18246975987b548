//! `zones`: overrides for groups of listeners.

use std::collections::BTreeMap;

use super::listeners::section;
use super::{FlappingDetectConfig, MqttConfig, TenantsConfig};
use crate::Key;
use crate::decoder::Decoder;
use crate::field::{Field, declaration};
use crate::key::Declaration;
use crate::node::{Content, Node};
use crate::value::{Auto, Durability};

/// All zones by name.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ZonesConfig(pub BTreeMap<String, ZoneConfig>);

/// The settings of one zone.
#[derive(Clone, Debug, PartialEq)]
pub struct ZoneConfig {
    /// Overrides `mqtt`.
    pub mqtt: MqttConfig,
    /// Overrides `flapping_detect`.
    pub flapping_detect: FlappingDetectConfig,
    /// Quotas shared by all clients of the zone.
    pub limits: TenantsConfig,
    /// The default durability of its listeners; `auto` means `store.durability`.
    pub durability: Auto<Durability>,
}

impl ZonesConfig {
    /// Keys of `mqtt` that a zone cannot override, because routing is shared by all clients.
    pub(crate) const SHARED: [&str; 10] = [
        "ignore_loop_deliver",
        "max_topic_length",
        "max_topic_levels",
        "message_expiry_interval",
        "mqueue_default_priority",
        "mqueue_priorities",
        "overlapping_subscriptions",
        "retry_interval",
        "upgrade_qos",
        "validate_payload_format",
    ];

    /// Sections that a zone can override.
    const OVERRIDABLE: [&str; 2] = ["flapping_detect", "mqtt"];

    /// Fills in each zone's unset keys from the global sections.
    pub(crate) fn inherit_globals(tree: &mut Node) {
        let Content::Object(fields) = &mut tree.content else {
            return;
        };
        let common = Self::OVERRIDABLE.map(|name| (name, fields.get(name).cloned()));
        let Some(Content::Object(zones)) = fields.get_mut("zones").map(|node| &mut node.content)
        else {
            return;
        };
        for zone in zones.values_mut() {
            let Content::Object(zone) = &mut zone.content else {
                continue;
            };
            for (name, common) in &common {
                if let Some(mut whole) = common.clone() {
                    if let Some(own) = zone.remove(*name) {
                        whole.merge(own);
                    }
                    zone.insert((*name).to_owned(), whole);
                }
            }
        }
    }
}

impl Field for ZonesConfig {
    /// Zone keys are documented under `flapping_detect`, `mqtt`, `tenants` and `store`.
    fn keys(_: &Declaration, _: &str, _: &mut Vec<Key>) {}

    fn read(declaration: &Declaration, node: Option<Node>, decoder: &mut Decoder) -> Self {
        decoder.at(declaration.name, |decoder| {
            let mut zones = BTreeMap::new();
            for (name, node) in decoder.fields(node) {
                let zone = decoder.at(&name, |decoder| {
                    let mut fields = decoder.fields(Some(node));
                    let (mqtt, limits) = (fields.remove("mqtt"), fields.remove("limits"));
                    let flapping = fields.remove("flapping_detect");
                    let durability = fields.remove("durability");
                    let known = ["durability", "flapping_detect", "limits", "mqtt"];
                    decoder.refuse_unknown(fields, &known);
                    ZoneConfig {
                        mqtt: section("mqtt", mqtt, decoder),
                        flapping_detect: section("flapping_detect", flapping, decoder),
                        limits: section("limits", limits, decoder),
                        durability: Field::read(
                            &declaration!(durability, [], ["auto"], [], []),
                            durability,
                            decoder,
                        ),
                    }
                });
                zones.insert(name, zone);
            }
            Self(zones)
        })
    }
}
