//! JSON commands, and the CoAP requests that they stand for.

use serde_json::{Map, Value as Json, json};
use wire_coap::lwm2m::{self, Objects, Path, Record, Type, Value, format};
use wire_coap::{Code, Kind, Message, option};

use super::limits::ENVELOPE_BYTES_MAX;
use super::registration::Registration;
use crate::upstream::BrokerAck;

/// The attributes that `write-attr` takes.
const ATTRIBUTES: [&str; 7] = ["pmin", "pmax", "gt", "lt", "st", "epmin", "epmax"];

/// A command that is ready to be sent.
#[derive(Debug)]
pub(super) struct Command {
    pub(super) subject: Subject,
    /// With the whole body.
    pub(super) request: Message,
    pub(super) broker_ack: BrokerAck,
}

/// The parts of a command that are copied into the reports about it.
#[derive(Clone, Debug, Default)]
pub(super) struct Subject {
    /// The members of the command but `data`, as JSON text, which is smaller than a map.
    envelope: Box<str>,
    pub(super) operation: Box<str>,
    pub(super) path: Path,
}

/// The device that a command is translated for.
#[derive(Clone, Copy)]
pub(super) struct Target<'a> {
    pub(super) registration: &'a Registration,
    pub(super) objects: &'a Objects,
    pub(super) is_bootstrap: bool,
}

impl Subject {
    pub(super) fn envelope(&self) -> Map<String, Json> {
        serde_json::from_str(&self.envelope).unwrap_or_default()
    }
}

impl Command {
    /// Parses a JSON command. The error holds the parts parsed so far, and the cause.
    pub(super) fn parse(json: Json, target: Target<'_>) -> Result<Self, (Subject, String)> {
        let Json::Object(mut members) = json else {
            return Err((
                Subject::default(),
                "a command must be a JSON object".to_owned(),
            ));
        };
        let data = members.remove("data").unwrap_or_default();
        let operation = members
            .get("msgType")
            .and_then(Json::as_str)
            .unwrap_or_default()
            .into();
        let envelope = Json::Object(members).to_string().into_boxed_str();
        if envelope.len() > ENVELOPE_BYTES_MAX {
            return Err((
                Subject::default(),
                format!("the members beside data exceed {ENVELOPE_BYTES_MAX} bytes"),
            ));
        }
        let mut subject = Subject {
            envelope,
            operation,
            path: Path::default(),
        };
        match translate(&mut subject, &data, target) {
            Ok(request) => Ok(Self {
                subject,
                request,
                broker_ack: BrokerAck::default(),
            }),
            Err(cause) => Err((subject, cause)),
        }
    }

    pub(super) fn size(&self) -> usize {
        self.subject.envelope.len() + self.request.payload.len()
    }
}

/// The commands that give a device one server account without security.
pub(super) fn provisioning(uri: &str, lifetime_s: u64) -> [Json; 4] {
    let write = |base: &str, values: &[(&str, Json)]| {
        let content = values
            .iter()
            .map(|(path, value)| json!({"path": path, "value": value}));
        json!({"msgType": "write", "data": {"basePath": base, "content": content.collect::<Json>()}})
    };
    let (none, no_security, server_id) = (json!(""), json!(3), json!(1));
    [
        json!({"msgType": "delete", "data": {"path": "/"}}),
        write(
            "/0/1",
            &[
                ("0", json!(uri)),
                ("1", json!(false)),
                ("2", no_security),
                ("3", none.clone()),
                ("4", none.clone()),
                ("5", none),
                ("10", server_id.clone()),
            ],
        ),
        write(
            "/1/0",
            &[
                ("0", server_id),
                ("1", json!(lifetime_s)),
                ("6", json!(false)),
                ("7", json!("U")),
            ],
        ),
        json!({"msgType": "bootstrap-finish"}),
    ]
}

/// Builds the CoAP request for a command, and sets the path in `subject`.
fn translate(subject: &mut Subject, data: &Json, target: Target<'_>) -> Result<Message, String> {
    let mut request = Message::new(Kind::Confirmable, Code::POST, 0);
    if target.is_bootstrap && &*subject.operation == "bootstrap-finish" {
        request.add(option::URI_PATH, "bs");
        return Ok(request);
    }
    let path = data["basePath"]
        .as_str()
        .or(data["path"].as_str())
        .ok_or("data.path is missing")?;
    subject.path = path.parse::<Path>().map_err(|error| error.to_string())?;
    let mut path = subject.path;
    let format = format_of(&data["format"])?;
    match &*subject.operation {
        operation @ ("read" | "observe" | "cancel-observe") => {
            request.code = Code::GET;
            if operation != "read" {
                request.set_uint(option::OBSERVE, (operation != "observe").into());
            }
            if let Some(format) = format {
                request.set_uint(option::ACCEPT, format);
            }
        }
        "discover" => {
            request.code = Code::GET;
            request.set_uint(option::ACCEPT, format::LINK);
        }
        "delete" => request.code = Code::DELETE,
        "execute" => request.payload = text(&data["args"]).unwrap_or_default().into_bytes(),
        "write-attr" => {
            request.code = Code::PUT;
            for (name, value) in ATTRIBUTES
                .iter()
                .filter_map(|name| Some((name, text(&data[*name])?)))
            {
                // An empty value removes the attribute.
                request.add(
                    option::URI_QUERY,
                    format!("{name}={value:.64}").trim_end_matches('='),
                );
            }
        }
        operation @ ("write" | "create") => {
            let records = records(path, data, target.objects)?;
            if operation == "create" {
                path = path.prefix(1);
            } else if path.ids().len() > 2 || target.is_bootstrap {
                request.code = Code::PUT;
            }
            let format = format.unwrap_or(target.registration.format);
            request.set_uint(option::CONTENT_FORMAT, format);
            request.payload =
                lwm2m::encode(format, path, &records).map_err(|error| error.to_string())?;
        }
        other => return Err(format!("unknown msgType {other:?}")),
    }
    add_uri_path(&mut request, &target.registration.root, path);
    Ok(request)
}

/// Adds the Uri-Path of `path` below the device's alternate path.
pub(super) fn add_uri_path(request: &mut Message, root: &str, path: Path) {
    for segment in root.split('/').filter(|segment| !segment.is_empty()) {
        request.add(option::URI_PATH, segment);
    }
    for id in path.ids() {
        request.add(option::URI_PATH, id.to_string());
    }
}

fn format_of(name: &Json) -> Result<Option<u32>, String> {
    Ok(Some(match name.as_str() {
        None if name.is_null() => return Ok(None),
        Some("tlv") => format::TLV,
        Some("text") => format::TEXT,
        Some("opaque") => format::OPAQUE,
        Some("senml_json") => format::SENML_JSON,
        Some("senml_cbor") => format::SENML_CBOR,
        _ => return Err("format must be tlv, text, opaque, senml_json or senml_cbor".to_owned()),
    }))
}

fn text(json: &Json) -> Option<String> {
    match json {
        Json::Null => None,
        Json::String(text) => Some(text.clone()),
        Json::Bool(_) | Json::Number(_) | Json::Array(_) | Json::Object(_) => {
            Some(json.to_string())
        }
    }
}

/// One `value`, or a `content` list whose paths are relative to `base`.
fn records(base: Path, data: &Json, objects: &Objects) -> Result<Vec<Record>, String> {
    let record = |path: Path, item: &Json| {
        let kind = match item["type"].as_str() {
            Some(name) => {
                Type::from_name(name).ok_or_else(|| format!("unknown type {name:.32}"))?
            }
            None => objects
                .type_of(path)
                .ok_or_else(|| format!("{path} needs a type"))?,
        };
        let value = Value::from_json(kind, &item["value"]);
        let value = value.ok_or_else(|| format!("the value of {path} is not a valid {kind:?}"))?;
        Ok(Record::new(path, value))
    };
    let Some(content) = data["content"].as_array() else {
        return record(base, data).map(|one| vec![one]);
    };
    let items = content.iter().map(|item| {
        let below = text(&item["path"]).ok_or("an item of content has no path")?;
        let path = format!("{base}/{}", below.trim_start_matches('/')).parse::<Path>();
        record(path.map_err(|error| error.to_string())?, item)
    });
    items.collect()
}
