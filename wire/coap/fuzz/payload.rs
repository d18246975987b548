//! Any bytes as a payload of every format.

use std::sync::LazyLock;

use wire_coap::link;
use wire_coap::lwm2m::{self, Objects, Path, format};

static OBJECTS: LazyLock<Objects> = LazyLock::new(Objects::default);

/// No decoder panics; TLV and links that decode survive a round trip.
pub fn payload(bytes: &[u8]) {
    for base in ["/3", "/3/0", "/3/0/7", "/6/0/0/1"] {
        let base = base.parse::<Path>().expect("it is a path");
        if let Ok(records) = lwm2m::decode(format::TLV, base, bytes, &OBJECTS)
            && let Ok(again) = lwm2m::encode(format::TLV, base, &records)
        {
            let again = lwm2m::decode(format::TLV, base, &again, &OBJECTS);
            assert_eq!(again.map(|again| again.len()), Ok(records.len()));
        }
    }
    for format in [
        format::TEXT,
        format::CBOR,
        format::JSON,
        format::SENML_JSON,
        format::SENML_CBOR,
    ] {
        if let Ok(records) = lwm2m::decode(format, Path::default(), bytes, &OBJECTS) {
            assert!(records.len() <= bytes.len().max(1));
        }
    }
    if let Ok(links) = link::parse(bytes) {
        let text = links
            .iter()
            .map(ToString::to_string)
            .collect::<Vec<_>>()
            .join(",");
        assert!(
            links
                .iter()
                .all(|link| link.attribute("rt").is_none_or(|rt| text.contains(rt)))
        );
        assert_eq!(link::parse(text.as_bytes()), Ok(links));
    }
}
