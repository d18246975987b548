//! The parameters and the object list that a device registers.

use core::fmt::Write;
use core::time::Duration;
use std::collections::BTreeMap;

use serde_json::{Map, Value};
use wire_coap::lwm2m::format;
use wire_coap::{Code, Message, link};

use super::Lwm2m;
use super::limits::{ENDPOINT_BYTES_MAX, REGISTRATION_BYTES_MAX};

/// The hexadecimal digits of the secret with which a location begins.
const SECRET_DIGITS: usize = 12;

/// A response code and its cause.
pub(super) type Refusal = (Code, String);

/// A registration, or the request of a device that is being bootstrapped.
#[derive(Clone, Debug)]
pub(super) struct Registration {
    pub(super) endpoint: Box<str>,
    secret: u64,
    pub(super) lifetime: Duration,
    /// The query arguments but `ep`, `lt` and `password`.
    arguments: Box<[(Box<str>, Box<str>)]>,
    /// The paths, separated by commas.
    objects: Box<str>,
    /// Where the device has its objects: empty, or a path without a slash at the end.
    pub(super) root: Box<str>,
    /// The Content-Format in which commands are written, unless they name one.
    pub(super) format: u32,
}

impl Registration {
    /// `endpoint` comes from [`endpoint_name`].
    pub(super) fn new(
        endpoint: &str,
        request: &Message,
        secret: u64,
        settings: &Lwm2m,
    ) -> Result<Self, Refusal> {
        let mut version = request.query("lwm2m").unwrap_or("1.0").split('.');
        if !matches!(
            (version.next(), version.next()),
            (Some("1"), None | Some("0" | "1"))
        ) {
            return Err((
                Code::PRECONDITION_FAILED,
                "lwm2m must be 1.0 or 1.1".to_owned(),
            ));
        }
        let initial = Self {
            endpoint: endpoint.into(),
            secret: secret >> (64 - 4 * SECRET_DIGITS),
            lifetime: Duration::from_hours(24).min(settings.lifetime_max),
            arguments: Box::default(),
            objects: Box::default(),
            root: Box::default(),
            format: format::TLV,
        };
        initial.updated(request, settings)
    }

    /// This registration with the arguments and the object list of `request`.
    pub(super) fn updated(&self, request: &Message, settings: &Lwm2m) -> Result<Self, Refusal> {
        let mut new = self.clone();
        if let Some(text) = request.query("lt") {
            let range = settings.lifetime_min..=settings.lifetime_max;
            let lifetime = text
                .parse()
                .ok()
                .map(Duration::from_secs)
                .filter(|time| range.contains(time));
            new.lifetime = lifetime.ok_or_else(|| {
                bad_request(format!(
                    "lt must be {} to {}",
                    range.start().as_secs(),
                    range.end().as_secs()
                ))
            })?;
        }
        let mut arguments = self.arguments.iter().cloned().collect::<BTreeMap<_, _>>();
        let added = request
            .queries()
            .filter(|(name, _)| !matches!(*name, "" | "ep" | "lt" | "password"));
        arguments.extend(added.map(|(name, value)| (name.into(), value.into())));
        let size = arguments
            .iter()
            .map(|(name, value)| 32 + name.len() + value.len())
            .sum::<usize>();
        if size > REGISTRATION_BYTES_MAX {
            return Err(bad_request("too many arguments".to_owned()));
        }
        new.arguments = arguments.into_iter().collect();
        if !request.payload.is_empty() {
            new.set_objects(&request.payload)
                .map_err(|error| bad_request(error.to_string()))?;
        }
        Ok(new)
    }

    fn set_objects(&mut self, document: &[u8]) -> Result<(), link::LinkError> {
        let links = link::parse(document)?;
        let is_root = |link: &&link::Link<'_>| {
            link.target == "/" || link.attribute("rt") == Some("oma.lwm2m")
        };
        if let Some(root) = links.iter().find(is_root) {
            self.root = root.target.trim_end_matches('/').into();
            let formats = root
                .attribute("ct")
                .unwrap_or_default()
                .split(' ')
                .flat_map(str::parse)
                .collect::<Vec<u32>>();
            let mut preferred = [format::TLV, format::SENML_CBOR, format::SENML_JSON].into_iter();
            self.format = preferred
                .find(|one| formats.contains(one))
                .unwrap_or(format::TLV);
        }
        let paths = links
            .iter()
            .filter(|link| !is_root(link))
            .map(|link| link.target.strip_prefix(&*self.root).unwrap_or(link.target));
        self.objects = paths.collect::<Vec<_>>().join(",").into();
        Ok(())
    }

    pub(super) fn objects(&self) -> impl Iterator<Item = &str> {
        self.objects.split_terminator(',')
    }

    /// Version 1.0 has `Q` in the binding, and 1.1 as an argument.
    pub(super) fn is_queue_mode(&self) -> bool {
        self.arguments
            .iter()
            .any(|(name, value)| &**name == "Q" || (&**name == "b" && value.contains('Q')))
    }

    /// The secret and the endpoint name, by which an update from a new address finds its device.
    pub(super) fn location(&self) -> String {
        let secret = format!("{:0SECRET_DIGITS$x}", self.secret);
        if self
            .endpoint
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"-_.:".contains(&byte))
        {
            return format!("{secret}-{}", self.endpoint);
        }
        self.endpoint
            .bytes()
            .fold(secret + ".", |mut location, byte| {
                write!(location, "{byte:02x}").unwrap_or_default();
                location
            })
    }

    /// Whether `location` is this registration's. The secret is compared as a number, in one step.
    pub(super) fn has_location(&self, location: &str) -> bool {
        let secret = location
            .get(..SECRET_DIGITS)
            .and_then(|digits| u64::from_str_radix(digits, 16).ok());
        secret == Some(self.secret) && endpoint_of(location).as_deref() == Some(&self.endpoint)
    }

    /// The `data` of a bootstrap request.
    pub(super) fn arguments(&self) -> Map<String, Value> {
        let arguments = self
            .arguments
            .iter()
            .map(|(name, value)| (&**name, &**value))
            .chain([("ep", &*self.endpoint)]);
        arguments
            .map(|(name, value)| (name.to_owned(), value.into()))
            .collect()
    }

    /// The `data` of a registration or an update.
    pub(super) fn data(&self) -> Map<String, Value> {
        let mut data = self.arguments();
        let root = if self.root.is_empty() {
            "/"
        } else {
            &self.root
        };
        data.entry("lwm2m").or_insert("1.0".into());
        data.insert("lt".to_owned(), self.lifetime.as_secs().into());
        data.insert("alternatePath".to_owned(), root.into());
        data.insert("objectList".to_owned(), self.objects().collect());
        data
    }
}

/// The endpoint name of a registration or a bootstrap request, if a device with this DTLS `identity` may have it.
pub(super) fn endpoint_name<'a>(
    request: &'a Message,
    identity: Option<&str>,
    settings: &Lwm2m,
) -> Result<&'a str, Refusal> {
    let name = request.query("ep").unwrap_or_default();
    // The name becomes a topic level: with a slash or as `$share`, it could reach other devices' topics.
    let is_level = !name.contains(['/', '+', '#']) && !name.starts_with('$');
    if !is_level || !crate::upstream::is_filter(name) || name.len() > ENDPOINT_BYTES_MAX {
        return Err(bad_request(format!(
            "ep must have 1 to {ENDPOINT_BYTES_MAX} bytes, without / + # or a leading $"
        )));
    }
    if settings.bind_endpoint_name && identity.is_some_and(|identity| identity != name) {
        return Err(bad_request("ep must be the DTLS identity".to_owned()));
    }
    Ok(name)
}

/// The endpoint name in a location.
pub(super) fn endpoint_of(location: &str) -> Option<String> {
    match location.get(SECRET_DIGITS..)?.split_at_checked(1)? {
        ("-", name) => Some(name.to_owned()),
        (".", digits) => {
            let byte = |pair| u8::from_str_radix(str::from_utf8(pair).ok()?, 16).ok();
            String::from_utf8(
                digits
                    .as_bytes()
                    .chunks(2)
                    .map(byte)
                    .collect::<Option<_>>()?,
            )
            .ok()
        }
        _ => None,
    }
}

fn bad_request(cause: String) -> Refusal {
    (Code::BAD_REQUEST, cause)
}
