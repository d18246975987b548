//! The same tests as without a store, with one: it must not show. And those that are about it.

/// Whether the brokers of the tests have a store.
const STORED: bool = true;

#[path = "engine/addresses.rs"]
mod addresses;
#[path = "engine/at_most_once.rs"]
mod at_most_once;
#[path = "engine/away.rs"]
mod away;
#[path = "engine/catching_up.rs"]
mod catching_up;
#[path = "engine/clients.rs"]
mod clients;
#[path = "engine/connecting.rs"]
mod connecting;
#[path = "engine/delays.rs"]
mod delays;
#[path = "engine/denials.rs"]
mod denials;
#[path = "engine/dividing.rs"]
mod dividing;
#[path = "engine/editions.rs"]
mod editions;
#[path = "engine/evacuating.rs"]
mod evacuating;
#[path = "engine/exchanges.rs"]
mod exchanges;
#[path = "engine/extensions.rs"]
mod extensions;
#[path = "engine/flapping.rs"]
mod flapping;
#[path = "engine/following.rs"]
mod following;
#[path = "engine/forwarding.rs"]
mod forwarding;
#[path = "engine/grants.rs"]
mod grants;
#[path = "engine/greedy.rs"]
mod greedy;
#[path = "engine/grounds.rs"]
mod grounds;
#[path = "engine/group_backlog.rs"]
mod group_backlog;
#[path = "engine/harness.rs"]
mod harness;
#[path = "engine/inheriting.rs"]
mod inheriting;
#[path = "engine/inquiries.rs"]
mod inquiries;
#[path = "engine/keeping.rs"]
mod keeping;
#[path = "engine/knowing.rs"]
mod knowing;
#[path = "engine/lagging.rs"]
mod lagging;
#[path = "engine/limits.rs"]
mod limits;
#[path = "engine/members.rs"]
mod members;
#[path = "engine/mounts.rs"]
mod mounts;
#[path = "engine/moving.rs"]
mod moving;
#[path = "engine/nodes.rs"]
mod nodes;
#[path = "engine/overloads.rs"]
mod overloads;
#[path = "engine/paces.rs"]
mod paces;
#[path = "engine/parting.rs"]
mod parting;
#[path = "engine/publishing.rs"]
mod publishing;
#[path = "engine/queue_limits.rs"]
mod queue_limits;
#[path = "engine/rates.rs"]
mod rates;
#[path = "engine/real_clients.rs"]
mod real_clients;
#[path = "engine/repeating.rs"]
mod repeating;
#[path = "engine/reviewing.rs"]
mod reviewing;
#[path = "engine/rights.rs"]
mod rights;
#[path = "engine/rules.rs"]
mod rules;
#[path = "engine/runs.rs"]
mod runs;
#[path = "engine/sessions.rs"]
mod sessions;
#[path = "engine/sharing.rs"]
mod sharing;
#[path = "engine/sharing_nodes.rs"]
mod sharing_nodes;
#[path = "engine/starting.rs"]
mod starting;
#[path = "engine/stored.rs"]
mod stored;
#[path = "engine/stored_promises.rs"]
mod stored_promises;
#[path = "engine/stored_queue.rs"]
mod stored_queue;
#[path = "engine/stored_quota.rs"]
mod stored_quota;
#[path = "engine/subscribing.rs"]
mod subscribing;
#[path = "engine/waiting.rs"]
mod waiting;
#[path = "engine/watching.rs"]
mod watching;
#[path = "engine/wills.rs"]
mod wills;
#[path = "engine/wishes.rs"]
mod wishes;
