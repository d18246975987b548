//! The payload formats of `LwM2M`, with the Device object of the specification's examples.

use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use wire_coap::lwm2m::{
    DefinitionError, Objects, Path, PayloadError, Record, Type, Value, decode, encode, format,
};

const DEVICE_TLV: &[u8] = b"\xc8\x00\x14Open Mobile Alliance\x86\x06\x41\x00\x01\x41\x01\x05\
    \x88\x07\x08\x42\x00\x0e\xd8\x42\x01\x13\x88\xc1\x09\x64\xc4\x0d\x51\x82\x42\x8f\xc6\x0e+02:00";

const DEVICE_SENML_JSON: &str = r#"[{"bn":"/3/0/","n":"0","vs":"Open Mobile Alliance"},
    {"n":"6/0","v":1},{"n":"6/1","v":5},{"n":"7/0","v":3800},{"n":"7/1","v":5000},
    {"n":"9","v":100},{"n":"13","v":1367491215},{"n":"14","vs":"+02:00"}]"#;

const DEVICE_SENML_CBOR: &[u8] = b"\x88\xa3\x21\x65/3/0/\x00\x610\x03\x74Open Mobile Alliance\
    \xa2\x00\x636/0\x02\x01\xa2\x00\x636/1\x02\x05\xa2\x00\x637/0\x02\x19\x0e\xd8\
    \xa2\x00\x637/1\x02\x19\x13\x88\xa2\x00\x619\x02\x18\x64\xa2\x00\x6213\x02\x1a\x51\x82\x42\x8f\
    \xa2\x00\x6214\x03\x66+02:00";

const DEVICE_JSON: &str = r#"{"bn":"/3/0/","e":[{"n":"0","sv":"Open Mobile Alliance"},
    {"n":"6/0","v":1},{"n":"6/1","v":5},{"n":"7/0","v":3800},{"n":"7/1","v":5000},
    {"n":"9","v":100},{"n":"13","v":1367491215},{"n":"14","sv":"+02:00"}]}"#;

/// One resource of each type, in the order of [`values`].
const XML: &str = r#"<?xml version="1.0"?><LWM2M><Object><Name>Test</Name><ObjectID>9000</ObjectID>
    <Resources><Item ID="0"><Type>String</Type></Item><Item ID="1"><Type>Integer</Type></Item>
    <Item ID="2"><Type>Unsigned Integer</Type></Item><Item ID="3"><Type> Float </Type></Item>
    <Item ID="4"><Type>Boolean</Type></Item><Item ID="5"><Type>Opaque</Type></Item>
    <Item ID="600"><Type>Objlnk</Type></Item><Item ID="7"><Type/></Item></Resources>
    </Object></LWM2M>"#;

fn path(text: &str) -> Path {
    text.parse().expect("it is a path")
}

fn objects() -> Objects {
    let mut objects = Objects::default();
    objects.add_xml(XML).expect("it is a definition");
    objects
}

fn read(format: u32, base: &str, payload: &[u8]) -> Result<Vec<Record>, PayloadError> {
    decode(format, path(base), payload, &objects())
}

#[test]
fn every_format_gives_the_same_device_object() {
    let records = read(format::TLV, "/3/0", DEVICE_TLV).unwrap();
    let shown = records
        .iter()
        .map(|one| format!("{}={}", one.path, one.value.to_json()));
    assert_eq!(
        shown.collect::<Vec<_>>().join(" "),
        "/3/0/0=\"Open Mobile Alliance\" /3/0/6/0=1 /3/0/6/1=5 /3/0/7/0=3800 /3/0/7/1=5000 \
         /3/0/9=100 /3/0/13=1367491215 /3/0/14=\"+02:00\""
    );
    assert_eq!(
        encode(format::TLV, path("/3/0"), &records).unwrap(),
        DEVICE_TLV
    );
    for (format, payload) in [
        (format::SENML_JSON, DEVICE_SENML_JSON.as_bytes()),
        (format::SENML_CBOR, DEVICE_SENML_CBOR),
        (format::JSON, DEVICE_JSON.as_bytes()),
    ] {
        assert_eq!(
            read(format, "/3/0", payload).as_ref(),
            Ok(&records),
            "{format}"
        );
    }
}

#[test]
fn tlv_values_have_their_shortest_form() {
    let cases: [(Value, &[u8]); 7] = [
        (Value::Integer(127), b"\xc1\x01\x7f"),
        (Value::Integer(128), b"\xc2\x01\x00\x80"),
        (Value::Integer(-129), b"\xc2\x01\xff\x7f"),
        (Value::Integer(32768), b"\xc4\x01\x00\x00\x80\x00"),
        (Value::Unsigned(255), b"\xc1\x01\xff"),
        (Value::Float(1.5), b"\xc4\x01\x3f\xc0\x00\x00"),
        (
            Value::Float(0.1),
            b"\xc8\x01\x08\x3f\xb9\x99\x99\x99\x99\x99\x9a",
        ),
    ];
    for (value, bytes) in cases {
        let base = path("/1/0/1");
        assert_eq!(
            encode(format::TLV, base, &[Record::new(base, value)]).unwrap(),
            bytes
        );
    }
}

#[test]
fn single_values_take_the_type_of_their_definition() {
    let value = |format, base, payload| read(format, base, payload).unwrap().remove(0).value;
    assert_eq!(value(format::TEXT, "/3/0/9", b"95"), Value::Integer(95));
    assert_eq!(
        value(format::TEXT, "/77/0/9", b"95"),
        Value::String("95".into())
    );
    assert_eq!(
        value(format::TLV, "/77/0/9", b"\xc1\x09a"),
        Value::Opaque(b"a".to_vec())
    );
    assert_eq!(
        value(format::TLV, "/6/0/0", b"\xc4\x00\x41\xa8\xcc\xcd"),
        Value::Float(21.1)
    );
    assert_eq!(
        value(format::OPAQUE, "/5/0/0", b"\x00"),
        Value::Opaque(vec![0])
    );
    assert_eq!(
        value(format::CBOR, "/3/0/13", b"\xc1\x18\x64"),
        Value::Integer(100)
    );
}

#[test]
fn senml_resolves_base_times_and_indefinite_lengths() {
    let json = br#"[{"bn":"/72/1/2","bt":25462634,"v":22.5,"t":-5},{"v":23,"t":-30}]"#;
    let times = read(format::SENML_JSON, "/", json)
        .unwrap()
        .into_iter()
        .map(|one| one.time);
    assert_eq!(
        times.collect::<Vec<_>>(),
        [Some(25_462_629.0), Some(25_462_604.0)]
    );
    let cbor = read(
        format::SENML_CBOR,
        "/",
        b"\x9f\xbf\x00\x66/6/0/0\x02\xf9\x3e\x00\xff\xff",
    );
    assert_eq!(
        cbor,
        Ok(vec![Record::new(path("/6/0/0"), Value::Float(1.5))])
    );
}

#[test]
fn a_bad_payload_gets_an_error_that_names_the_cause() {
    let many = b"\xc1\x09\x01".repeat(4097);
    let cases: [(_, _, &[u8], _); 10] = [
        (format::TLV, "/3/0", b"\xc8\x00\x14Open", "truncated"),
        (format::TLV, "/3", b"\x02\x00\x00\x00", "wrong level"),
        (format::TLV, "/3", b"\xc1\x09\x01", "wrong level"),
        (
            format::TLV,
            "/3/0",
            b"\xc0\x09",
            "the value of /3/0/9 is not a valid Integer",
        ),
        (format::TLV, "/3/0", &many, "more than 4096 values"),
        (
            format::SENML_JSON,
            "/",
            br#"[{"n":"a","v":1}]"#,
            "invalid path \"a\"",
        ),
        (
            format::SENML_JSON,
            "/",
            br#"[{"n":"/1/0/1","v":"1"}]"#,
            "wrong type",
        ),
        (format::SENML_JSON, "/", b"{}", "JSON array"),
        (
            format::SENML_CBOR,
            "/",
            b"\x9b\xff\xff\xff\xff\xff\xff\xff\xff",
            "invalid CBOR",
        ),
        (50, "/", b"", "unsupported content format 50"),
    ];
    for (format, base, payload, cause) in cases {
        let error = read(format, base, payload).unwrap_err().to_string();
        assert!(error.contains(cause), "{error}");
    }
    let twice = ["/3/0/7", "/3/0/7/0"].map(|at| Record::new(path(at), Value::Integer(1)));
    assert!(encode(format::TLV, path("/3/0"), &twice).is_err());
    assert!(encode(format::TLV, path("/4/0"), &twice[..1]).is_err());
    assert!("/1/2/3/4/5".parse::<Path>().is_err() && "/1//2".parse::<Path>().is_err());
}

#[test]
fn a_bad_definition_adds_nothing() {
    let mut objects = Objects::default();
    let error = objects.add_xml(&XML.replace("Objlnk", "Blob"));
    assert_eq!(error, Err(DefinitionError::Type(9000, 600, "Blob".into())));
    assert_eq!(objects.add_xml("<a/>"), Err(DefinitionError::NoObject));
    assert!(matches!(
        objects.add_xml("<a>"),
        Err(DefinitionError::Xml(_))
    ));
    assert_eq!(objects, Objects::default());
    assert_eq!(objects.type_of(path("/3/0/13")), Some(Type::Time));
}

/// A resource id of [`XML`] with a value of its type.
fn values() -> impl Strategy<Value = (u16, Value)> {
    prop_oneof![
        ".{0,100}".prop_map(|text| (0, Value::String(text))),
        (any::<i64>(), 0..64).prop_map(|(number, shift)| (1, Value::Integer(number >> shift))),
        (1_u64 << 63..).prop_map(|number| (2, Value::Unsigned(number))),
        any::<i32>().prop_map(|number| (3, Value::Float(f64::from(number) / 16.0))),
        any::<bool>().prop_map(|flag| (4, Value::Boolean(flag))),
        vec(any::<u8>(), 0..300).prop_map(|bytes| (5, Value::Opaque(bytes))),
        any::<(u16, u16)>().prop_map(|(a, b)| (600, Value::ObjectLink(a, b))),
    ]
}

proptest! {
    #[test]
    fn records_survive_a_round_trip(
        instances in btree_map(any::<u16>(), (values(), any::<Option<u16>>()), 1..5),
    ) {
        let objects = objects();
        let base = path("/9000");
        let records = instances.into_iter().map(|(instance, ((resource, value), item))| {
            let at = path(&format!("/9000/{instance}/{resource}"));
            Record::new(item.and_then(|item| at.child(item)).unwrap_or(at), value)
        });
        let records = records.collect::<Vec<_>>();
        for format in [format::TLV, format::SENML_JSON, format::SENML_CBOR] {
            let bytes = encode(format, base, &records).unwrap();
            prop_assert_eq!(&decode(format, base, &bytes, &objects).unwrap(), &records);
        }
        let one = &records[..1];
        for format in [format::TLV, format::TEXT] {
            let bytes = encode(format, one[0].path, one).unwrap();
            prop_assert_eq!(decode(format, one[0].path, &bytes, &objects).unwrap(), one);
        }
    }
}
