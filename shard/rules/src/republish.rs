//! The republish action: from the output of a rule to a message.

use thiserror::Error;
use wire_message::{Qos, TopicRef, check_text};

use crate::buffer::Buffer;
use crate::error::Result;
use crate::functions::boolean;
use crate::input::{Column, Forwarded, forwarded, interval, original, read};
use crate::path::Cursor;
use crate::suggest::{hint, nearest};
use crate::template::text_of;
use crate::{EvalError, EventKind, Output, Template, Value};

const EXPIRY: &str = Forwarded::Expiry.name();

/// The template for the user properties of the original message, whether selected or not.
const ORIGINAL_USER_PROPERTIES: &str = "${pub_props.'User-Property'}";

/// The arguments of a republish action. Each is a template; the defaults are EMQX's.
#[derive(Clone, Copy, Debug)]
pub struct RepublishSettings<'a> {
    /// The topic. It has no default.
    pub topic: &'a str,
    /// 0, 1 or 2; that of the input if it is undefined.
    pub qos: &'a str,
    /// A boolean; false if it is undefined.
    pub retain: &'a str,
    /// The payload. An empty template means the whole output as JSON.
    pub payload: &'a str,
    /// A map, or an array of maps with `key` and `value`. `${pub_props.'User-Property'}` copies
    /// those of the original message.
    pub user_properties: &'a str,
    /// Other MQTT 5.0 properties by name. One that is undefined is left out.
    pub mqtt_properties: &'a [(&'a str, &'a str)],
}

impl Default for RepublishSettings<'_> {
    fn default() -> Self {
        Self {
            topic: "",
            qos: "${qos}",
            retain: "${retain}",
            payload: "${payload}",
            user_properties: "${user_properties}",
            mqtt_properties: &[],
        }
    }
}

/// Why an argument of an action is refused.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{setting}: {message}")]
pub struct SettingError {
    /// The argument's name.
    pub setting: &'static str,
    /// What is wrong with it.
    pub message: String,
}

/// A compiled republish action.
#[derive(Clone, Debug)]
pub struct Republish {
    topic: Template,
    qos: Template,
    retain: Template,
    payload: Template,
    /// `None` copies those of the original message.
    user_properties: Option<Template>,
    expiry: Option<Template>,
    properties: Vec<(Forwarded, Template)>,
    forwards: bool,
}

/// A message to publish.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Republished<'a> {
    /// Its topic.
    pub topic: TopicRef<'a>,
    /// Its payload.
    pub payload: &'a [u8],
    /// Its QoS.
    pub qos: Qos,
    /// Its RETAIN flag.
    pub retain: bool,
    /// Its properties, encoded as in [`wire_message::MessageRef::properties`].
    pub properties: &'a [u8],
    /// Its message expiry interval.
    pub expiry_interval_s: Option<u32>,
}

impl Republish {
    /// Compiles the templates.
    ///
    /// # Errors
    ///
    /// A malformed template, an invalid constant, or an unknown or repeated property.
    pub fn compile(settings: &RepublishSettings<'_>) -> Result<Self, SettingError> {
        let any = |_: &str| Ok(());
        let user_properties = settings.user_properties;
        let copies = user_properties.replace('"', "'") == ORIGINAL_USER_PROPERTIES;
        let payload = match settings.payload {
            "" => "${.}",
            payload => payload,
        };
        let mut action = Self {
            topic: compile("topic", settings.topic, |text| {
                Ok(TopicRef::new(text).map(drop)?)
            })?,
            qos: compile("qos", settings.qos, |text| qos(text.into()).map(drop))?,
            retain: compile("retain", settings.retain, |text| {
                retain(text.into()).map(drop)
            })?,
            payload: compile("payload", payload, any)?,
            user_properties: (!copies)
                .then(|| compile("user_properties", user_properties, any))
                .transpose()?,
            expiry: None,
            properties: Vec::new(),
            forwards: false,
        };
        for (at, &(name, source)) in settings.mqtt_properties.iter().enumerate() {
            let setting = "mqtt_properties";
            let known = Forwarded::SINGLE.into_iter().find(|one| one.name() == name);
            if settings.mqtt_properties[..at]
                .iter()
                .any(|one| one.0 == name)
            {
                let message = format!("`{name}` is given twice");
                return Err(SettingError { setting, message });
            } else if let Some(property) = known {
                let check = |text: &str| check(property, text.as_bytes()).map(drop);
                let template = compile(property.name(), source, check)?;
                action.properties.push((property, template));
            } else if name == EXPIRY {
                action.expiry = Some(compile(EXPIRY, source, |text| {
                    expiry(text.into()).map(drop)
                })?);
            } else {
                let names = Forwarded::SINGLE.map(Forwarded::name).into_iter();
                let hint = hint(nearest(name, names.chain([EXPIRY])));
                let message = format!("unknown property `{name}`{hint}");
                return Err(SettingError { setting, message });
            }
        }
        Ok(action)
    }

    /// Copies those properties of the original message that have no template.
    ///
    /// That is always done for the message of a source.
    #[must_use]
    pub const fn forwarding(mut self) -> Self {
        self.forwards = true;
        self
    }

    /// The message for `output`.
    ///
    /// # Errors
    ///
    /// A template gives what MQTT does not allow, or the rule's budget is used up.
    pub fn render<'a>(&'a self, output: &Output<'a>) -> Result<Republished<'a>, EvalError> {
        self.render_with(output, false)
    }

    /// Like [`Self::render`]. If `is_lenient`, the topic may have control characters.
    ///
    /// # Errors
    ///
    /// As for [`Self::render`].
    pub fn render_with<'a>(
        &'a self,
        output: &Output<'a>,
        is_lenient: bool,
    ) -> Result<Republished<'a>, EvalError> {
        let mut properties = Buffer::new(output.context);
        for (property, template) in &self.properties {
            let value = template.value(output)?;
            if value.is_defined() {
                write_property(&mut properties, *property, &[text_of(output, value)?])?;
            }
        }
        let payload = self.payload.render(output)?;
        let forwards = self.forwards || output.context.event.kind() == EventKind::Source;
        let mut expiry_interval_s = None;
        if forwards {
            expiry_interval_s = self.forward(&mut properties, payload)?;
        }
        if let Some(template) = &self.expiry {
            expiry_interval_s = expiry(template.value(output)?)?;
        }
        self.write_user_properties(&mut properties, output, forwards)?;
        let topic = self.topic.render(output)?;
        Ok(Republished {
            topic: match TopicRef::from_bytes(topic) {
                Err(_) if is_lenient => TopicRef::from_bytes_lenient(topic)?,
                checked => checked?,
            },
            payload,
            qos: match self.qos.value(output)? {
                named if named.is_defined() => qos(named)?,
                _ => input_qos(output)?,
            },
            retain: retain(self.retain.value(output)?)?,
            properties: properties.finish(),
            expiry_interval_s,
        })
    }

    /// Copies the original's single properties that have no template, and returns its expiry interval.
    fn forward(&self, out: &mut Buffer<'_, '_, u8>, payload: &[u8]) -> Result<Option<u32>> {
        let mut expiry_interval_s = None;
        for (property, _, value) in forwarded(original(out.context)?) {
            match property {
                Forwarded::User => {}
                Forwarded::Expiry => expiry_interval_s = interval(value),
                _ if self.properties.iter().any(|one| one.0 == property) => {}
                // A template may have changed the payload, and a broker may check the indicator.
                Forwarded::PayloadFormat if value == [1] && str::from_utf8(payload).is_err() => {}
                Forwarded::PayloadFormat => out.extend(&[property as u8, value[0]])?,
                _ => write_property(out, property, &[value])?,
            }
        }
        Ok(expiry_interval_s)
    }

    fn write_user_properties<'a>(
        &'a self,
        out: &mut Buffer<'_, 'a, u8>,
        output: &Output<'a>,
        forwards: bool,
    ) -> Result<()> {
        let cx = output.context;
        let mut write = |key: &[u8], value| {
            cx.step(1)?;
            write_property(out, Forwarded::User, &[key, text_of(output, value)?])
        };
        let given = self.user_properties.as_ref().map(|it| it.value(output));
        let Some(given) = given.transpose()?.filter(|it| it.is_defined() || !forwards) else {
            return forwarded(original(cx)?)
                .filter(|one| one.0 == Forwarded::User)
                .try_for_each(|(_, key, value)| write(key, value.into()));
        };
        let problem = "expected a map, or an array of maps with `key` and `value`";
        let invalid = || EvalError::invalid("user_properties", problem);
        let mut given = Cursor::Value(given);
        given.open(cx)?;
        match given.value(cx)? {
            Value::Undefined | Value::Null | Value::String(b"") => Ok(()),
            Value::Map(entries) => entries
                .iter()
                .try_for_each(|&(key, value)| write(key, value)),
            Value::Array(pairs) => pairs.iter().try_for_each(|pair| match pair.member(b"key") {
                Value::String(key) => write(key, pair.member(b"value")),
                _ => Err(invalid()),
            }),
            _ => Err(invalid()),
        }
    }
}

/// Compiles a template, and checks it at once if it is a constant.
fn compile(
    setting: &'static str,
    source: &str,
    check: impl Fn(&str) -> Result<()>,
) -> Result<Template, SettingError> {
    let refuse = |message| SettingError { setting, message };
    let template = Template::compile(source).map_err(|error| refuse(error.to_string()))?;
    match template.constant().map_or(Ok(()), check) {
        Ok(()) => Ok(template),
        Err(EvalError::Invalid { problem, .. }) => Err(refuse(problem.to_owned())),
        Err(EvalError::Topic(error)) => Err(refuse(error.to_string())),
        Err(error) => Err(refuse(error.to_string())),
    }
}

fn qos(value: Value<'_>) -> Result<Qos> {
    let qos = unsigned(value).and_then(Qos::from_bits);
    qos.ok_or(EvalError::invalid("qos", "expected 0, 1 or 2"))
}

/// The QoS of the input: 0 for an event without a message, and 1 for a source that has no QoS, such as Kafka.
fn input_qos(output: &Output<'_>) -> Result<Qos> {
    let cx = output.context;
    if !cx.event.kind().has(Column::Payload) {
        return Ok(Qos::AtMostOnce);
    }
    Ok(qos(read(cx, Column::Qos)?).unwrap_or(Qos::AtLeastOnce))
}

fn retain(value: Value<'_>) -> Result<bool> {
    let retain = value.is_defined().then(|| boolean(value));
    let invalid = EvalError::invalid("retain", "expected true or false");
    retain.unwrap_or(Some(false)).ok_or(invalid)
}

fn expiry(value: Value<'_>) -> Result<Option<u32>> {
    let invalid = EvalError::invalid(EXPIRY, "expected seconds from 0 to 4294967295");
    let seconds = value.is_defined().then(|| unsigned(value).ok_or(invalid));
    seconds.transpose()
}

/// An integer that fits `T`, or its text.
fn unsigned<T: TryFrom<i128>>(value: Value<'_>) -> Option<T> {
    match value {
        Value::Integer(number) => number.try_into().ok(),
        Value::String(text) if text.len() <= 20 => unsigned(Value::parse_number(text)?),
        _ => None,
    }
}

/// Checks one string of a property, and returns its length.
fn check(property: Forwarded, bytes: &[u8]) -> Result<u16> {
    let invalid = |problem| EvalError::invalid(property.name(), problem);
    let length = u16::try_from(bytes.len()).or(Err(invalid("longer than 65535 bytes")))?;
    let (is_valid, problem) = match property {
        Forwarded::PayloadFormat => (matches!(bytes, b"0" | b"1"), "expected 0 or 1"),
        Forwarded::ResponseTopic => (TopicRef::from_bytes(bytes).is_ok(), "not a topic name"),
        Forwarded::ContentType | Forwarded::User => {
            (check_text(bytes).is_ok(), "not a valid MQTT string")
        }
        Forwarded::CorrelationData | Forwarded::Expiry => return Ok(length),
    };
    is_valid.then_some(length).ok_or(invalid(problem))
}

fn write_property(
    out: &mut Buffer<'_, '_, u8>,
    property: Forwarded,
    parts: &[&[u8]],
) -> Result<()> {
    out.push(property as u8)?;
    for &part in parts {
        let length = check(property, part)?;
        if property == Forwarded::PayloadFormat {
            out.push(u8::from(part == b"1"))?;
        } else {
            out.extend(&length.to_be_bytes())?;
            out.extend(part)?;
        }
    }
    Ok(())
}
