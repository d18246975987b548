//! What every new message gets, whatever its origin: an effective topic, and the provenance that rules and streams need.

use std::borrow::Cow;
use std::sync::Arc;

use wire_message::{Message, MessageRef, Provenance, PublisherNames, Serial, TopicName, TopicRef};
use wire_mqtt::ReasonCode;

use super::Clients;
use super::rewrite::{EffectiveTopic, is_within_limits, split_prefix};
use super::session::Session;
use crate::key::{ConnectionKey, SessionKey};
use crate::rules::{RewriteAction, RewriteRule, rewrite_mounted, sparkplug};

/// The client ID of the REST API's messages.
pub(crate) const API_CLIENT: &str = "http_api";

/// Who publishes a message.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Author<'a> {
    /// A client, through a listener or a gateway.
    Client(SessionKey),
    /// The API, a rule, a plugin or a queue, with the client ID that rules see.
    Broker(&'a str),
}

impl Clients {
    /// Checks a topic as its publisher gives it.
    ///
    /// # Errors
    ///
    /// [`ReasonCode::NotAuthorized`] if it is reserved, and [`ReasonCode::TopicNameInvalid`] if it exceeds the limits.
    pub(crate) fn check_topic(&self, text: &str) -> Result<(), ReasonCode> {
        if self.rules.is_reserved(text) {
            Err(ReasonCode::NotAuthorized)
        } else if is_within_limits(text, &self.settings.mqtt) {
            Ok(())
        } else {
            Err(ReasonCode::TopicNameInvalid)
        }
    }

    /// The topic of a new message after rewriting and mounting. A `$delayed` prefix stays in front.
    ///
    /// # Errors
    ///
    /// [`ReasonCode::TopicNameInvalid`] if the result is not a valid topic, and [`ReasonCode::NotAuthorized`] if it is reserved.
    pub(crate) fn effective_topic<'t>(
        &self,
        author: Author<'_>,
        topic: TopicRef<'t>,
    ) -> Result<EffectiveTopic<'t>, ReasonCode> {
        let (text, action) = (topic.as_str(), RewriteAction::Publish);
        let mounted = |session: &Session| !session.mount().is_empty();
        let named = match author {
            Author::Client(key)
                if self.generations.has_rewrites()
                    || self.sessions.get(key).is_some_and(mounted) =>
            {
                self.name(key, text, action)
            }
            Author::Broker(client) if !self.settings.rewrite.is_empty() => {
                let (prefix, rest) = split_prefix(text);
                let rewritten = rewrite_mounted(self.broker_rewrites(), rest, client);
                rewritten.map_or(Cow::Borrowed(text), |it| Cow::Owned([prefix, &it].concat()))
            }
            Author::Client(_) | Author::Broker(_) => return Ok(EffectiveTopic::Borrowed(topic)),
        };
        match named {
            Cow::Borrowed(_) => Ok(EffectiveTopic::Borrowed(topic)),
            Cow::Owned(text) if self.rules.is_reserved(&text) => Err(ReasonCode::NotAuthorized),
            Cow::Owned(text) => TopicName::try_from(text.as_str())
                .map(EffectiveTopic::Owned)
                .map_err(|_| ReasonCode::TopicNameInvalid),
        }
    }

    /// The rewrite rules for messages without a client, and whether tenants are isolated.
    pub(crate) fn broker_rewrites(&self) -> (&[RewriteRule], bool) {
        let settings = &self.settings;
        (&settings.rewrite, settings.tenant_attribute.is_some())
    }

    /// The serial number of the PUBLISH that a connection is at, if rules or hooks may read it. A retry has the same one.
    pub(crate) fn serial_of_packet(&mut self, key: ConnectionKey) -> Option<Serial> {
        if !self.rules.reads_ids() {
            return None;
        }
        let kept = self.pending(key).and_then(|it| it.serial);
        Some(kept.unwrap_or_else(|| self.rules.new_serial()))
    }

    /// The encoded provenance with the author's names, if a stream stores the message.
    pub(crate) fn provenance_for_streams(
        &mut self,
        author: Author<'_>,
        message: &MessageRef<'_>,
    ) -> Option<Vec<u8>> {
        let topics = self.catalog.topics()?;
        let target = TopicRef::new(split_prefix(message.topic.as_str()).1).ok()?;
        topics
            .matches(target)
            .then(|| self.provenance_of(author, message.provenance.serial()))
    }

    /// Encodes the author's names with `serial`, or with a new one.
    pub(crate) fn provenance_of(&mut self, author: Author<'_>, serial: Option<Serial>) -> Vec<u8> {
        let serial = serial.unwrap_or_else(|| self.rules.new_serial());
        serial.with_names(self.names_of(author))
    }

    fn names_of<'a>(&'a self, author: Author<'a>) -> PublisherNames<'a> {
        match author {
            Author::Broker(client) => (client, None),
            Author::Client(key) => self
                .sessions
                .get(key)
                .map_or(("", None), |it| (it.client.as_str(), it.username())),
        }
    }

    /// Treats a new message of the broker like a client's PUBLISH. Returns `None` if that leaves it unchanged.
    ///
    /// # Errors
    ///
    /// Those of [`Self::check_topic`] and [`Self::effective_topic`].
    pub(crate) fn admit_message(
        &mut self,
        client: &str,
        message: &MessageRef<'_>,
    ) -> Result<Option<Arc<Message>>, ReasonCode> {
        let (author, text) = (Author::Broker(client), message.topic.as_str());
        if message.publisher == sparkplug::PUBLISHER {
            // A certificate's topic is reserved for it, and derives from an effective topic.
            let fits = is_within_limits(text, &self.settings.mqtt);
            return fits.then_some(None).ok_or(ReasonCode::TopicNameInvalid);
        }
        self.check_topic(text)?;
        let topic = self.effective_topic(author, message.topic)?;
        let mut admitted = MessageRef {
            topic: topic.as_ref(),
            ..*message
        };
        let is_rewritten = matches!(topic, EffectiveTopic::Owned(_));
        let lacks_serial =
            message.provenance.serial().is_none() && (is_rewritten || self.rules.reads_ids());
        let serial = lacks_serial.then(|| self.rules.new_serial());
        let named = self.provenance_for_streams(author, &admitted);
        let provenance = named.as_deref().map(Provenance::new);
        match provenance.or(serial.as_ref().map(Serial::provenance)) {
            Some(provenance) => admitted.provenance = provenance,
            None if !is_rewritten => return Ok(None),
            None => {}
        }
        Ok(Some(Arc::new(admitted.to_message())))
    }
}
