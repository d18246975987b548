//! Aliases of Sparkplug B metrics.

use broker_formats::Registry;

use crate::fixture::Shard;

/// The metrics of a payload with `metrics`, after it is published on `spBv1.0/<topic>`.
fn publish(shard: &mut Shard, topic: &str, metrics: &str) -> String {
    let expression = "map_get('metrics', spb_decode(spb_encode(json_decode(payload))))";
    let payload = format!(r#"{{"metrics": {metrics}}}"#);
    shard.on_topic(&format!("spBv1.0/{topic}"), expression, payload.as_bytes())
}

const DATA: &str = r#"[{"alias":1},{"alias":2}]"#;

fn named(name: &str) -> String {
    format!(r#"[{{"alias":1,"name":"{name}"}},{{"alias":2}}]"#)
}

#[test]
fn data_gets_the_names_of_its_own_node_or_device() {
    let shard = &mut Shard::new(Registry::default());
    assert_eq!(publish(shard, "g/NDATA/n", DATA), DATA);
    publish(shard, "g/NBIRTH/n", &named("node"));
    publish(shard, "g/DBIRTH/n/d", &named("device"));
    assert_eq!(publish(shard, "g/NDATA/n", DATA), named("node"));
    assert_eq!(publish(shard, "g/DDATA/n/d", DATA), named("device"));
    assert_eq!(publish(shard, "g/NDATA/n", &named("own")), named("own"));
    for other in ["h/NDATA/n", "g/NDATA/m", "g/DDATA/n/e", "g/NCMD/n"] {
        assert_eq!(publish(shard, other, DATA), DATA, "{other}");
    }
}

#[test]
fn a_birth_certificate_replaces_the_previous_one() {
    let shard = &mut Shard::new(Registry::default());
    publish(shard, "g/NBIRTH/n", r#"[{"alias": 2, "name": "old"}]"#);
    publish(shard, "g/NBIRTH/n", &named("new"));
    assert_eq!(publish(shard, "g/NDATA/n", DATA), named("new"));
    publish(shard, "g/NBIRTH/n", "[]");
    assert_eq!(publish(shard, "g/NDATA/n", DATA), DATA);
}

#[test]
fn a_malformed_birth_certificate_leaves_no_stale_names() {
    let shard = &mut Shard::new(Registry::default());
    publish(shard, "g/NBIRTH/n", &named("old"));
    let result = shard.on_topic("spBv1.0/g/NBIRTH/n", "spb_decode(payload)", b"\x12");
    assert_eq!(result, "error: spb_decode: the data ends too early");
    assert_eq!(publish(shard, "g/NDATA/n", DATA), DATA);
}

#[test]
fn a_birth_certificate_of_ten_thousand_metrics_fits_the_budget() {
    let mut birth = Vec::new();
    for alias in 128..10_128_u16 {
        let [low, high] = [alias & 0x7f | 0x80, alias >> 7].map(|byte| byte.to_le_bytes()[0]);
        birth.extend([0x12, 14, 0x0a, 5]);
        birth.extend(format!("{alias:05}").bytes());
        birth.extend([0x10, low, high, 0x20, 3, 0x50, 1]);
    }
    let shard = &mut Shard::new(Registry::default());
    let count = "length(map_get('metrics', spb_decode(payload)))";
    assert_eq!(shard.on_topic("spBv1.0/g/NBIRTH/n", count, &birth), "10000");
    let data = publish(shard, "g/NDATA/n", r#"[{"alias": 9999}]"#);
    assert_eq!(data, r#"[{"alias":9999,"name":"09999"}]"#);
}
