//! ACL rules and mount points.

use shard_engine::Settings;
use wire_message::Qos;
use wire_mqtt::{ReasonCode, Version};

use super::acl::{denying, with_will};
use super::clients::mounted_at;
use super::harness::Broker;

#[test]
fn rules_can_see_mount_points() {
    let mounted = mounted_at("of/c/");
    for acl_sees_mountpoint in [false, true] {
        let settings = Settings {
            listeners: vec![mounted.clone()],
            acl_sees_mountpoint,
            ..denying(&["of/c/no", "yes"])
        };
        let mut broker = Broker::with(settings, 1);
        let client = broker.client(Version::V5, "c");
        for (topic, seen_whole) in [("no", false), ("yes", true)] {
            let expected = seen_whole == acl_sees_mountpoint;
            broker.publish(client, topic, "x", Qos::AtLeastOnce);
            let answer = broker.take(client).remove(0);
            assert_eq!(!answer.contains("NotAuthorized"), expected, "{answer}");
            for filter in [topic, &format!("$share/g/{topic}")] {
                let codes = broker.subscribe(client, filter, Qos::AtMostOnce);
                assert_eq!(codes[0] == ReasonCode::Success, expected, "{filter}");
            }
            let will = broker.connect(&with_will("w", topic));
            let answer = broker.take(will).remove(0);
            assert_eq!(!answer.contains("NotAuthorized"), expected, "{answer}");
        }
    }
}
