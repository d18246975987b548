//! What hooks get and return. A value is copied from the broker when its method is called.

use crate::abi::{self, read};

pub(crate) fn text(bytes: Vec<u8>) -> String {
    // The broker has checked all text fields.
    String::from_utf8(bytes).unwrap_or_default()
}

fn string(field: u32) -> String {
    read(field).map(text).unwrap_or_default()
}

fn byte(field: u32) -> u8 {
    read(field).and_then(|mut bytes| bytes.pop()).unwrap_or(0)
}

/// The client that a call is about.
pub trait Client {
    /// Its client ID.
    fn client_id(&self) -> String {
        string(abi::CLIENT_ID)
    }

    /// Its user name.
    fn username(&self) -> Option<String> {
        read(abi::USERNAME).map(text)
    }

    /// Its IP address.
    fn peer_host(&self) -> String {
        string(abi::PEER_HOST)
    }
}

/// A client that wants to connect.
#[derive(Debug)]
pub struct Login;

/// A client that wants to publish or subscribe.
#[derive(Debug)]
pub struct Request;

/// A message that a client publishes.
#[derive(Debug)]
pub struct Message;

/// An event of the rule engine.
#[derive(Debug)]
pub struct Event;

/// The arguments of an SQL function.
#[derive(Debug)]
pub struct Arguments;

impl Client for Login {}
impl Client for Request {}
impl Client for Message {}
impl Client for Event {}

impl Login {
    /// Its password.
    #[must_use]
    pub fn password(&self) -> Option<Vec<u8>> {
        read(abi::PASSWORD)
    }

    /// Its listener, such as `tcp:default`.
    #[must_use]
    pub fn listener(&self) -> String {
        string(abi::LISTENER)
    }

    /// The common name in its verified certificate.
    #[must_use]
    pub fn certificate_name(&self) -> Option<String> {
        read(abi::COMMON_NAME).map(text)
    }
}

impl Request {
    /// Whether it wants to publish, rather than subscribe.
    #[must_use]
    pub fn is_publish(&self) -> bool {
        string(abi::KIND) == "publish"
    }

    /// The topic or the filter.
    #[must_use]
    pub fn topic(&self) -> String {
        string(abi::TOPIC)
    }

    /// The QoS of the message or the subscription.
    #[must_use]
    pub fn qos(&self) -> u8 {
        byte(abi::QOS)
    }

    /// Whether the message is to be retained.
    #[must_use]
    pub fn retain(&self) -> bool {
        byte(abi::RETAIN) == 1
    }
}

impl Message {
    /// Its topic.
    #[must_use]
    pub fn topic(&self) -> String {
        string(abi::TOPIC)
    }

    /// Its payload.
    #[must_use]
    pub fn payload(&self) -> Vec<u8> {
        read(abi::PAYLOAD).unwrap_or_default()
    }

    /// Its QoS.
    #[must_use]
    pub fn qos(&self) -> u8 {
        byte(abi::QOS)
    }

    /// Whether it is to be retained.
    #[must_use]
    pub fn retain(&self) -> bool {
        byte(abi::RETAIN) == 1
    }
}

impl Event {
    /// Such as `client.connected`.
    #[must_use]
    pub fn name(&self) -> String {
        string(abi::KIND)
    }

    /// Its columns as a JSON object, as rules see them.
    #[must_use]
    pub fn json(&self) -> String {
        string(abi::DATA)
    }

    /// Its message, if it is about one.
    #[must_use]
    pub fn message(&self) -> Option<Message> {
        read(abi::PAYLOAD).map(|_| Message)
    }
}

impl Arguments {
    /// The argument at `place`, from 0: a string as it is, and any other value as JSON. `None` if it is undefined.
    #[must_use]
    pub fn at(&self, place: u8) -> Option<Vec<u8>> {
        read(abi::FIRST_ARGUMENT + u32::from(place))
    }
}

/// The result of `authenticate`, `authorize` and `subscribe`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// The next hook decides.
    Continue = 0,
    /// Allowed.
    Allow = 1,
    /// Denied.
    Deny = 2,
    /// For `authenticate` only: allowed, and exempt from authorization.
    Superuser = 3,
}

/// The result of `publish`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Publish {
    /// The message goes on as it is.
    Pass,
    /// It reaches nobody.
    Drop,
    /// It goes on with this payload.
    Payload(Vec<u8>),
    /// It goes on with this topic.
    Topic(String),
    /// This one goes on in its place.
    Replace {
        /// Its topic.
        topic: String,
        /// Its payload.
        payload: Vec<u8>,
        /// Whether it is retained.
        retain: bool,
    },
}

/// The result of an SQL function.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// A string, which may be binary.
    Bytes(Vec<u8>),
    /// Any value, as JSON text.
    Json(String),
}
