//! `gateway.lwm2m`: the keys of `LwM2M` itself.

use crate::field::section;
use crate::value::{Interval, UpdateCondition, ValidateAddress};

section! {
    /// The `LwM2M` gateway.
    pub struct Lwm2mConfig {
        /// Folder whose `*.xml` files are OMA object definitions. Objects 0 to 7 are built in.
        xml_dir: String = "",
        /// Shortest lifetime that a device may register with.
        lifetime_min: Interval = "15s"; in "1s..365d",
        /// Longest lifetime that a device may register with.
        lifetime_max: Interval = "86400s"; in "1s..365d",
        /// How long a device in queue mode is reachable after its last datagram.
        qmode_time_window: Interval = "22s"; in "1s..1d",
        /// Observe every object instance that a device registers.
        auto_observe: bool = "false",
        /// Which registration updates are published.
        update_msg_publish_condition: UpdateCondition = "contains_object_list",
        /// Refuse a device whose endpoint name differs from its DTLS identity: the PSK identity or the certificate's common name.
        bind_endpoint_name: bool = "true",
        /// Block-wise transfer.
        blockwise: Lwm2mBlockwiseConfig,
        /// Topics below the mount point.
        translators: Lwm2mTopicsConfig,
        /// The bootstrap interface.
        bootstrap: BootstrapConfig,
        /// Which accepted UDP clients must prove their address before they get more than three times what they sent; `remote` exempts loopback.
        validate_address: ValidateAddress = "remote",
    }
}

section! {
    /// Block-wise transfer to devices.
    pub struct Lwm2mBlockwiseConfig {
        /// Largest block in which a write is sent, rounded down to a power of two.
        max_block_size: u16 = "1024"; in "16..1024",
    }
}

section! {
    /// The topics of a device.
    pub struct Lwm2mTopicsConfig {
        /// Commands.
        command: Lwm2mCommandsConfig,
        /// Responses to commands.
        response: Lwm2mReportsConfig,
        /// Notifications and Send.
        notify: Lwm2mReportsConfig,
        /// Registrations and bootstrap requests.
        register: Lwm2mReportsConfig,
        /// Registration updates.
        update: Lwm2mReportsConfig,
    }
}

section! {
    /// The subscription of a device to its commands.
    pub struct Lwm2mCommandsConfig {
        /// Topic filter below the mount point; `${endpoint_name}` is replaced. Empty: `dn/#`.
        topic: String = "",
        /// Quality of service.
        qos: u8 = "0"; in "0..2",
    }
}

section! {
    /// The topic for one kind of reports of a device.
    pub struct Lwm2mReportsConfig {
        /// Topic below the mount point; `${endpoint_name}` is replaced. Empty: `up/notify` for notifications, else `up/resp`.
        topic: String = "",
        /// Quality of service. At 1 or 2, the gateway repeats a report that the broker cannot accept yet.
        qos: u8 = "1"; in "0..2",
    }
}

section! {
    /// The bootstrap interface.
    pub struct BootstrapConfig {
        /// Accept bootstrap requests at `/bs`.
        enable: bool = "false",
        /// The `coap://` URI that is written to every device that asks. Empty: an application provisions devices by commands.
        server_uri: String = "",
        /// Registration lifetime that is written with `server_uri`.
        lifetime: Interval = "300s"; in "1s..365d",
    }
}
