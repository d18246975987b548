//! Verifies and measures incoming messages, and credits their publishers' windows.
//!
//! A *stream* is the messages of one publisher, and a *stamp* is the payload header that identifies a
//! message. A *record* is the checker's sequence state for one stream at one client.

use loadgen_plan::{TemplateContext, topic_hash};
use wire_message::{Instant, Qos};
use wire_mqtt::PlainPublish;

use super::ClientPool;
use super::batch::{Batch, Origin};
use super::group::{GroupState, Source};
use super::member::Flags;
use super::publisher::correlation;
use crate::checker::{Checker, Observation};
use crate::stamp::{BIRTH, Stamp, WILL};

/// Sampling interval for verifying topics that contain a sequence number.
const TOPIC_CHECK_INTERVAL: u32 = 64;

/// A received PUBLISH.
#[derive(Clone, Copy, Debug)]
pub(super) struct Delivery<'a> {
    pub(super) topic: &'a [u8],
    pub(super) payload: &'a [u8],
    /// Bytes of the packet.
    pub(super) bytes: u32,
    pub(super) qos: Qos,
    pub(super) dup: bool,
    pub(super) retain: bool,
    /// Whether it has a response topic.
    pub(super) is_request: bool,
    pub(super) correlation: Option<&'a [u8]>,
}

impl<'a> Delivery<'a> {
    /// A message with nothing but topic and payload.
    pub(super) const fn plain(plain: &PlainPublish<'a>, bytes: u32) -> Self {
        Self {
            topic: plain.topic,
            payload: plain.payload,
            bytes,
            qos: plain.qos,
            dup: false,
            retain: false,
            is_request: false,
            correlation: None,
        }
    }
}

impl ClientPool {
    /// Verifies and counts a delivery.
    ///
    /// Returns whether a request should get a response: it is intact, belongs to this run, and is
    /// either new or a retransmission whose first response may have been lost.
    pub(super) fn deliver<'a>(
        &mut self,
        local: u32,
        delivery: &Delivery<'a>,
        batch: &mut Batch<'a>,
        now: Instant,
    ) -> bool {
        let stamp = self.filler.read(delivery.payload, self.run.0);
        if let Some(stamp) = &stamp
            && self.extend_batch(batch, delivery, stamp)
        {
            return true;
        }
        self.end_batch(batch, now);
        let messages = &mut self.counters.tally.messages;
        messages.delivered += 1;
        messages.delivered_bytes += u64::from(delivery.bytes);
        let Some(stamp) = stamp else {
            return self.deliver_unstamped(local, delivery);
        };
        let end = self.members[local as usize].trackers_end;
        let start = (local as usize)
            .checked_sub(1)
            .map_or(0, |at| self.members[at].trackers_end);
        let trackers = &self.trackers[start as usize..end as usize];
        match Checker::find(trackers, stamp.stream, &self.audience) {
            Some((tracker, at)) if stamp.run == self.run.0 => {
                if self.audience.topic_hash(stamp.stream) != topic_hash(delivery.topic)
                    && !self.matches_sequence_topic(delivery, &stamp)
                {
                    self.misrouted(local, delivery, &stamp);
                    return false;
                }
                let is_first = if tracker.is_unordered {
                    self.count(local, at, delivery, &stamp)
                } else {
                    self.check(local, tracker.locate(at, stamp.sequence), delivery, &stamp)
                };
                if is_first && let Some(origin) = self.origin(local, at, stamp.stream) {
                    self.check_qos(
                        local,
                        delivery,
                        &origin,
                        (tracker.qos, tracker.is_shared),
                        &stamp,
                    );
                    self.arrived(&origin, &stamp, 1, now);
                    if tracker.has_single_record() && !delivery.dup {
                        batch.begin(delivery, &stamp, origin);
                    }
                }
                is_first || delivery.dup
            }
            _ => self.deliver_other(local, delivery, &stamp, now),
        }
    }

    /// Handles a message without a valid stamp. Returns whether it is another program's request.
    fn deliver_unstamped(&mut self, local: u32, delivery: &Delivery<'_>) -> bool {
        let group = &self.plan.groups[usize::from(self.members[local as usize].group)];
        let is_external = delivery.is_request && group.respond.is_some_and(|it| it.external);
        if !is_external {
            let (client, _) = self.number(local);
            self.checker.corrupt(client, delivery.payload.len());
        }
        is_external
    }

    /// Whether the stream uses a topic per message and this one matches. Only 1 in 64 is compared.
    fn matches_sequence_topic(&self, delivery: &Delivery<'_>, stamp: &Stamp) -> bool {
        if self.audience.topic_hash(stamp.stream) != 0 {
            return false;
        }
        if !stamp.sequence.is_multiple_of(TOPIC_CHECK_INTERVAL) {
            return true;
        }
        let Some((group, index)) = self.plan.find_stream(stamp.stream) else {
            return false;
        };
        let group = &self.plan.groups[usize::from(group)];
        let variables = TemplateContext {
            index,
            number: group.first + index,
            run: self.run,
            seed: self.plan.seed,
            sequence: stamp.sequence,
        };
        let topic = group.publish.as_ref().map(|of| of.topic.text(&variables));
        topic.is_some_and(|topic| topic.as_bytes() == delivery.topic)
    }

    /// Records a delivery on the wrong topic.
    fn misrouted(&mut self, local: u32, delivery: &Delivery<'_>, stamp: &Stamp) {
        let (client, _) = self.number(local);
        let topic = String::from_utf8_lossy(delivery.topic);
        let Stamp {
            stream, sequence, ..
        } = stamp;
        let what = format!("message {sequence} of stream {stream} under the topic {topic:.80}");
        self.checker.stray(client, &what);
    }

    /// Records a delivery with an unexpected QoS.
    fn downgraded(&mut self, local: u32, delivery: &Delivery<'_>, requested: Qos, stamp: &Stamp) {
        let (client, _) = self.number(local);
        let Stamp {
            stream, sequence, ..
        } = stamp;
        let (got, requested) = (delivery.qos.bits(), requested.bits());
        let what = format!("message {sequence} of stream {stream} with QoS {got}, not {requested}");
        self.checker.downgraded(client, &what, 1);
    }

    /// Checks an ordered delivery against record `at`. Returns `false` for a duplicate.
    fn check(
        &mut self,
        local: u32,
        (at, number): (u32, u32),
        delivery: &Delivery<'_>,
        stamp: &Stamp,
    ) -> bool {
        let epoch = self.members[local as usize].epoch;
        self.checker.try_advance(at, number, epoch)
            || self.check_out_of_sequence(local, (at, number), delivery, stamp)
    }

    /// Records an unordered delivery. Returns `false` for a duplicate.
    fn count(&mut self, local: u32, at: u32, delivery: &Delivery<'_>, stamp: &Stamp) -> bool {
        let is_first = self.checker.count(at, stamp.sequence);
        if !is_first && let Some(observation) = self.observation(local, delivery, stamp) {
            self.checker.record_duplicate(&observation);
        }
        is_first
    }

    /// Checks a message that is not the next one of its stream.
    fn check_out_of_sequence(
        &mut self,
        local: u32,
        (at, number): (u32, u32),
        delivery: &Delivery<'_>,
        stamp: &Stamp,
    ) -> bool {
        let observation = self.observation(local, delivery, stamp);
        observation.is_some_and(|observation| {
            let observation = Observation {
                number,
                ..observation
            };
            self.checker.check_out_of_sequence(at, &observation)
        })
    }

    /// Builds the checker's view of a delivery, or `None` if it must be ignored.
    fn observation(
        &self,
        local: u32,
        delivery: &Delivery<'_>,
        stamp: &Stamp,
    ) -> Option<Observation> {
        let member = &self.members[local as usize];
        let group = &self.groups[usize::from(member.group)];
        let (client, _) = self.number(local);
        let (source, _) = self.source(stamp.stream)?;
        let publishers = &self.groups[usize::from(source.group)];
        let settings = publishers.settings.as_ref()?;
        // A new subscription receives the retained copy in addition to live messages.
        if delivery.retain && settings.retain && !settings.has_sequence {
            return None;
        }
        let has_qos1_hop = [delivery.qos, settings.qos].contains(&Qos::AtLeastOnce);
        let is_queued_offline = group.keeps_session && delivery.qos != Qos::AtMostOnce;
        // Queued messages arrive on the first QUIC stream, new ones on the stream that
        // resubscribed.
        let ordered = !(is_queued_offline && self.has_lanes());
        Some(Observation {
            client,
            stream: stamp.stream,
            sequence: stamp.sequence,
            number: stamp.sequence,
            epoch: member.epoch,
            may_repeat: has_qos1_hop && (delivery.dup || self.may_be_resent(publishers)),
            dup: delivery.dup,
            ordered,
            may_skip: !is_queued_offline || member.flags.has(Flags::LATE),
        })
    }

    /// Whether a publisher's messages are spread over several QUIC streams.
    fn has_lanes(&self) -> bool {
        self.plan.target.transport.lanes() > 1
    }

    /// Whether a disconnect since publishing started may cause QoS 1 duplicates without DUP: a
    /// publisher's retransmission, redelivery within a shared group, or a second response.
    fn may_be_resent(&self, publishers: &GroupState) -> bool {
        // Disconnects on other workers are not visible here.
        let mut churns = self.plan.groups.iter().filter_map(|of| of.churn);
        let elsewhere =
            self.worker.count > 1 && (publishers.keeps_session || churns.any(|of| !of.moves));
        self.has_disconnected || self.has_resent || elsewhere
    }

    /// Checks a response. Returns `false` for a duplicate.
    fn check_response(
        &mut self,
        local: u32,
        at: u32,
        delivery: &Delivery<'_>,
        stamp: &Stamp,
    ) -> bool {
        let epoch = self.members[local as usize].epoch;
        if self.checker.try_advance(at, stamp.sequence, epoch) {
            return true;
        }
        let Some(observation) = self.observation(local, delivery, stamp) else {
            return false;
        };
        // Members of a shared group respond independently, in any order.
        let mut ids = self.audience.of_stream(stamp.stream).iter();
        let is_shared = |id| self.audience.entry(id).shared;
        let ordered = !self.has_lanes() && ids.all(|id| !is_shared(*id));
        let observation = Observation {
            ordered,
            may_skip: false,
            ..observation
        };
        self.checker.check_out_of_sequence(at, &observation)
    }

    /// Handles a message that matches no tracked subscription: a response, a will, a birth
    /// message or a stray.
    fn deliver_other(
        &mut self,
        local: u32,
        delivery: &Delivery<'_>,
        stamp: &Stamp,
        now: Instant,
    ) -> bool {
        let (client, _) = self.number(local);
        if stamp.run != self.run.0 {
            // Retained messages from an earlier run are not faults.
            if !delivery.retain {
                let what = "a message of another run; does another generator use the same topics?";
                self.checker.stray(client, what);
            }
            return false;
        }
        let publisher = self.members[local as usize].publisher;
        if let Some(at) = publisher {
            let publisher = &mut self.publishers[at as usize];
            let settings = self.groups[usize::from(publisher.group)].settings.as_ref();
            if publisher.stream == stamp.stream
                && settings.is_some_and(|settings| settings.is_request)
            {
                let expected = correlation(stamp.stream, stamp.sequence);
                if publisher.response_topic_hash != topic_hash(delivery.topic) {
                    self.misrouted(local, delivery, stamp);
                    return false;
                }
                if delivery.correlation != Some(&expected) {
                    self.checker.corrupt(client, delivery.payload.len());
                    return false;
                }
                let is_first = if let Some(at) = publisher.response_record {
                    self.check_response(local, at, delivery, stamp)
                } else {
                    publisher.responses += 1;
                    true
                };
                if is_first && let Some(origin) = self.origin(local, 0, stamp.stream) {
                    self.arrived(&origin, stamp, 1, now);
                }
                return is_first;
            }
        }
        let (sender, tenant) = (stamp.stream & !WILL, |it| self.plan.tenant_of(it, self.run));
        if stamp.stream & WILL != 0
            && self.plan.find_client(sender).is_some()
            && tenant(sender) == tenant(client.0)
        {
            // Only tracked groups have an expected count, and a retained copy is of an earlier
            // will.
            let group = self.members[local as usize].group;
            let is_expected = !delivery.retain && self.audience.will_subscribers().contains(&group);
            if stamp.sequence == BIRTH {
                self.counters.births += u64::from(is_expected);
            } else {
                self.counters.wills += u64::from(is_expected);
            }
            return true;
        }
        let what = format!("message {} of stream {}", stamp.sequence, stamp.stream);
        self.checker.stray(client, &what);
        false
    }

    /// Verifies the QoS of a first delivery. `requested` holds the subscription's QoS and whether it is
    /// shared.
    fn check_qos(
        &mut self,
        local: u32,
        delivery: &Delivery<'_>,
        origin: &Origin,
        requested: (Qos, bool),
        stamp: &Stamp,
    ) {
        let (highest, is_shared) = requested;
        // [v5 3.8.4-8]; members of a shared group may have asked for more than the least of them.
        let requested = origin.source.qos.min(highest);
        if delivery.qos != requested && (delivery.qos < requested || !is_shared) {
            self.downgraded(local, delivery, requested, stamp);
        }
    }

    /// Looks up the publisher of `stream` for a delivery tracked in record `at`.
    fn origin(&self, local: u32, at: u32, stream: u32) -> Option<Origin> {
        let (source, index) = self.source(stream)?;
        let member = &self.members[local as usize];
        let is_measured = member.flags.has(Flags::MEASURED);
        Some(Origin {
            source,
            index,
            at,
            epoch: member.epoch,
            requested_at: is_measured.then_some(member.requested_at),
        })
    }

    /// The group that publishes a stream, and its publisher's index.
    pub(super) fn source(&self, stream: u32) -> Option<(Source, u32)> {
        self.sources.iter().find_map(|source| {
            let index = stream.wrapping_sub(source.first_stream);
            (index < source.clients).then_some((*source, index))
        })
    }
}
