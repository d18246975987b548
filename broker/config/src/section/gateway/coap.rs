//! `gateway.coap`: the keys of CoAP itself.

use crate::field::section;
use crate::value::{ByteCount, CoapQos, Interval, NotifyType, ValidateAddress};

section! {
    /// The CoAP gateway.
    pub struct CoapConfig {
        /// Serve only clients that have opened a connection at `/mqtt/connection`.
        connection_required: bool = "false",
        /// Heartbeat interval. A connection ends after 1.5 times this long without a datagram.
        heartbeat: Interval = "30s"; in "1s..1d",
        /// Message type of notifications; `qos` is NON for QoS 0 and CON otherwise.
        notify_type: NotifyType = "qos",
        /// QoS of a subscription without `qos=`; `coap` is 1 for CON and 0 for NON.
        subscribe_qos: CoapQos = "coap",
        /// QoS of a publish without `qos=`; `coap` is 1 for CON and 0 for NON.
        publish_qos: CoapQos = "coap",
        /// Block-wise transfer.
        blockwise: BlockwiseConfig,
        /// Which accepted UDP clients must prove their address before they get more than three times what they sent; `remote` exempts loopback.
        validate_address: ValidateAddress = "remote",
    }
}

section! {
    /// Block-wise transfer.
    pub struct BlockwiseConfig {
        /// Largest block that the gateway sends, rounded down to a power of two.
        max_block_size: u16 = "1024"; in "16..1024",
        /// Largest body of a request or notification. `mqtt.max_packet_size` also applies.
        max_body_size: ByteCount = "4MB"; in "1KB..8MB",
    }
}
