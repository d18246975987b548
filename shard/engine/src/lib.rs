//! One shard of the broker, whole, as a state machine without I/O.
//!
//! The driver feeds bytes, entries of other shards and the time into an [`Engine`] and does what
//! its [`Outputs`] say. Everything a shard knows is in here: connections, sessions, the index of
//! their subscriptions, the shard's slice of all filters, its retained messages.
//!
//! Invariants: a packet is applied whole or not at all, and one that must wait stays in the
//! driver's buffer ([`Next::Paused`]); every call does a bounded amount of work; nothing here
//! reads a clock, does I/O or draws chance but from its seed.
//!
//! Start with [`Entry`], which is what shards tell each other, then [`Engine`].

mod access;
mod acknowledge;
mod alias;
mod answers;
mod attributes;
mod backlog;
mod backpressure;
mod clients;
mod cluster;
mod congestion;
mod connect;
mod connect_rates;
mod connection;
mod control;
mod counters;
mod decisions;
mod delayed;
mod delays;
mod deliver;
mod denials;
mod detach;
mod division;
mod door;
mod engine;
mod entry;
mod events;
mod exchange;
mod fan_out;
mod feed;
mod flapping;
mod gauges;
mod group_backlog;
mod hold;
mod input;
mod inquiry;
mod interest;
mod introduction;
mod key;
mod lanes;
mod leavers;
pub mod limits;
mod links;
mod listeners;
mod memory;
mod naming;
mod offer;
mod output;
mod overload;
mod pace;
mod packets;
mod parcel;
mod persist;
mod publish;
mod quick;
mod random;
mod receive;
mod requests;
mod retained;
mod review;
mod rights;
mod route;
mod rules;
mod session;
mod settings;
mod sift;
mod slowest;
mod stays;
mod stop;
mod subscribe;
mod tenant;
mod timers;
mod tls_suite;
mod token;
mod troubles;
mod twins;
mod unsubscribe;
mod watch;
mod will;
mod zones;

pub use access::{
    Access, Closed, Grant, Intent, Open, Outside, Permission, Proof, Rules, Welcome, Who,
};
pub use attributes::ClientAttributes;
pub use backpressure::BlockNotice;
pub use cluster::{
    Address, DiskCopy, Evacuation, InletKey, Origin, Outlet, Partner, Placed, Post, Roster,
    Tidings, Voter,
};
pub use control::{Asker, ControlInput, ControlOutput, Credentials, Occasion, QuestionId, Wish};
pub use counters::Counters;
pub use delays::{Delays, Steps, Times};
pub use denials::{Act, Denial, Hindrance};
pub use division::Division;
pub use door::Door;
pub use engine::{Engine, Place, Refused};
pub use entry::{
    Adoption, Answer, Entry, GroupPick, InterestWish, Interested, KeptFrame, NotRetained, Packets,
    Picks, Publish, RequestId, RetainedChunk, RetainedQuery, Retaining,
};
pub use exchange::{AuthenticationStep, Memory};
pub use flapping::FlappingSettings;
pub use gauges::Gauges;
pub use group_backlog::{BacklogPage, BacklogQuery};
pub use input::{Input, Next, Received};
pub use inquiry::{
    Bookmark, ClientFilter, ClientView, ConnectionView, DelayedId, DelayedView, Finding, Inquiry,
    MessageView, MessagesOf, Part, Posting, RetainedPart, RetainedView, SlowState, SlowView,
    SubscriptionFilter, SubscriptionView, SubscriptionWish, Wanted,
};
pub use introduction::{Certificate, Introduction, PeerProcess};
pub use key::{ConnectionKey, OfConnection};
pub use memory::MemoryPressure;
pub use output::{Output, Outputs};
pub use overload::OverloadSettings;
pub use pace::DeliveryRates;
pub use persist::{Restored, Taking};
pub use rules::{
    BufferLevel, BufferTarget, Lineage, RuleAction, RuleCount, RuleCounters, RuleEffects,
    RuleEntry, RuleMode, RuleOptions, RuleReport, RuleRunner, RuleSet,
};
pub use settings::{
    AutoSubscription, DelayedSettings, Durability, EventSettings, ListenerId, ListenerSettings,
    MqttSettings, Overlap, RetainedSettings, RewriteAction, RewriteRule, Settings, SharedSettings,
    Zone,
};
pub use slowest::{SlowKind, SlowSettings};
pub use tenant::{Seat, Tenant, TenantSettings};
pub use tls_suite::TlsSuite;
pub use troubles::{Cause, Trouble};
pub use watch::{Ruling, Sight, TopicCounts, Watched};
