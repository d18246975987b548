//! What each frame of a client does.

use wire_message::{Qos, TopicRef};
use wire_mqtt::{Packet, Publish, ReasonCode, UserProperties};
use wire_stomp::{Command, Decoded, Frame};

use super::transactions::Step;
use super::{Connection, Phase, Refusal, is_reserved, required};
use crate::Context;
use crate::upstream::is_text;

impl Connection {
    /// Handles a frame whose bytes are `raw`.
    pub(super) fn handle(
        &mut self,
        frame: &Frame<'_>,
        raw: &[u8],
        context: &mut Context<'_>,
    ) -> Result<(), Refusal> {
        let (receipt, name) = (frame.header("receipt"), frame.command.as_str());
        let limit = self.settings.transaction_bytes_max;
        match frame.command {
            Command::Connect | Command::Stomp if self.phase == Phase::New => {
                return self.connect(frame, context);
            }
            _ if self.phase == Phase::New => {
                return Err(Refusal::Fatal(format!("Expected CONNECT, not {name}")));
            }
            Command::Send | Command::Ack | Command::Nack => match frame.header("transaction") {
                Some(transaction) => self.transactions.add(transaction, raw, limit)?,
                None => return self.perform(frame, receipt, receipt.is_some(), context),
            },
            Command::Subscribe => {
                return self
                    .subscriptions
                    .subscribe(frame, &mut self.receipts, context);
            }
            Command::Unsubscribe => {
                return self
                    .subscriptions
                    .unsubscribe(frame, &mut self.receipts, context);
            }
            Command::Begin => self.transactions.begin(required(frame, "transaction")?)?,
            Command::Abort => self.transactions.abort(required(frame, "transaction")?)?,
            Command::Commit => {
                return self
                    .transactions
                    .commit(required(frame, "transaction")?, receipt);
            }
            Command::Disconnect => self.phase = Phase::Disconnecting,
            Command::Connect
            | Command::Stomp
            | Command::Connected
            | Command::Error
            | Command::Message
            | Command::Receipt => return Err(Refusal::Fatal(format!("Unexpected {name}"))),
        }
        self.receipts.push(receipt);
        Ok(())
    }

    /// Takes the next step of a committed transaction; false if there is none.
    pub(super) fn replay(&mut self, context: &mut Context<'_>) -> bool {
        match self.transactions.next_step() {
            None => return false,
            Some(Step::Done(receipt)) => {
                self.receipts.is_committing = false;
                self.receipts.push(receipt.as_deref());
                self.flush_receipts(context);
            }
            Some(Step::Frame { raw, is_confirmed }) => {
                self.receipts.is_committing = is_confirmed;
                let decoded = Frame::decode(&raw, self.version, &self.settings.limits);
                if let Ok(Decoded::Frame(mut frame, _)) = decoded {
                    // Its own receipt was sent when it joined the transaction.
                    frame.headers.retain(|(name, _)| name != "receipt");
                    let handled = self.perform(&frame, None, is_confirmed, context);
                    self.conclude(&frame, handled, context);
                }
            }
        }
        true
    }

    /// Performs SEND, ACK or NACK. A message that `is_confirmed` is published with QoS 1.
    fn perform(
        &mut self,
        frame: &Frame<'_>,
        receipt: Option<&str>,
        is_confirmed: bool,
        context: &mut Context<'_>,
    ) -> Result<(), Refusal> {
        if frame.command != Command::Send {
            let id = required(frame, "id").or_else(|_| required(frame, "message-id"))?;
            let is_ack = frame.command == Command::Ack;
            self.subscriptions.acknowledge(id, is_ack, context);
            self.receipts.push(receipt);
            return Ok(());
        }
        let topic = TopicRef::from_bytes(required(frame, "destination")?.as_bytes());
        let topic =
            topic.map_err(|error| Refusal::Ignored(format!("Invalid destination: {error}")))?;
        // STOMP allows control characters, which would make the MQTT packet malformed.
        let headers = frame
            .headers
            .iter()
            .map(|(name, value)| (&**name, &**value));
        let others: Vec<_> = headers
            .filter(|(name, value)| !is_reserved(name) && is_text(name) && is_text(value))
            .collect();
        let mut publish = Publish::new(topic, frame.body);
        publish.properties.content_type = frame.header("content-type").filter(|it| is_text(it));
        publish.properties.user_properties = UserProperties::new(&others);
        if is_confirmed && !self.receipts.is_qos_0_only {
            publish.qos = Qos::AtLeastOnce;
            publish.packet_id = Some(self.receipts.await_packet(receipt));
        }
        match (context.mqtt(&Packet::Publish(publish)), publish.packet_id) {
            (true, Some(_)) => {}
            (true, None) => self.receipts.push(receipt),
            (false, Some(id)) => self.receipts.answer(id, ReasonCode::MalformedPacket),
            (false, None) => {
                return Err(Refusal::Ignored("A header is not valid in MQTT".to_owned()));
            }
        }
        Ok(())
    }
}
