//! Splits a SUBSCRIBE across lanes (QUIC streams); messages arrive on the lane that subscribed.

use wire_mqtt::{
    FilterRequest, FilterRequests, Packet, PacketId, ReasonCode, ReasonCodes, ReasonProperties,
    Side, Suback, Subscribe, SubscribeProperties, UserProperties,
};

use super::{LaneError, Lanes};

/// User property that asks Skein to open a stream for a subscription.
const OWN_STREAM_PROPERTY: (&str, &str) = ("quic-stream", "own");

/// A split SUBSCRIBE that is not fully acknowledged.
#[derive(Debug)]
pub(super) struct Subscribing {
    packet_id: PacketId,
    /// One for each filter.
    codes: Vec<ReasonCode>,
    /// Number of outstanding SUBACK packets.
    left: usize,
}

impl Lanes {
    /// Distributes the filters round-robin over the data lanes.
    pub(super) fn subscribe(&mut self, packet: &[u8]) {
        let Ok(Packet::Subscribe(subscribe)) = Packet::decode(packet, self.version, Side::Server)
        else {
            return self.push(0, packet);
        };
        let own_stream = [OWN_STREAM_PROPERTY];
        let mut properties = subscribe.properties;
        if self.requests_broker_streams {
            properties = SubscribeProperties {
                user_properties: UserProperties::new(&own_stream),
                ..properties
            };
        }
        let requests = subscribe.requests.iter().collect::<Vec<_>>();
        let parts = requests.len().min(self.data_streams as usize);
        for part in 0..parts {
            let requests = requests.iter().copied().skip(part);
            let requests: Vec<FilterRequest<'_>> =
                requests.step_by(self.data_streams as usize).collect();
            let packet = Packet::Subscribe(Subscribe {
                properties,
                requests: FilterRequests::new(&requests),
                ..subscribe
            });
            let lane = &mut self.all[1 + part];
            lane.is_used = true;
            let encoded = packet.encode(self.version, &mut lane.unsent);
            encoded.expect("a part exceeds the original by at most one property");
        }
        self.subscribing = Some(Subscribing {
            packet_id: subscribe.packet_id,
            codes: vec![ReasonCode::UnspecifiedError; requests.len()],
            left: parts,
        });
    }

    /// Collects the SUBACK of one lane, and emits a merged SUBACK after the last.
    pub(super) fn handle_suback(&mut self, lane: usize, packet: &[u8]) -> Result<(), LaneError> {
        let decoded = Packet::decode(packet, self.version, Side::Client);
        let (Ok(Packet::Suback(suback)), Some(subscribing)) = (decoded, &mut self.subscribing)
        else {
            return Err(LaneError);
        };
        let part = lane.checked_sub(1).ok_or(LaneError)?;
        let slots = subscribing.codes.iter_mut().skip(part);
        for (place, code) in slots
            .step_by(self.data_streams as usize)
            .zip(suback.codes.iter())
        {
            *place = code;
        }
        subscribing.left = subscribing.left.saturating_sub(1);
        if subscribing.left > 0 {
            return Ok(());
        }
        let whole = Packet::Suback(Suback {
            packet_id: subscribing.packet_id,
            properties: ReasonProperties::default(),
            codes: ReasonCodes::new(&subscribing.codes),
        });
        let encoded = whole.encode(self.version, &mut self.arrived);
        encoded.expect("it has a code for each filter, and nothing else");
        self.subscribing = None;
        Ok(())
    }
}
