//! The clients of a phase, spread over the nodes.

use std::rc::Rc;

use crate::cast::{profile, publisher, spec, steady, will_clients};
use crate::chance::Rng;
use crate::device::{Device, Profile};
use crate::log::Log;
use crate::part::Presence::{Always, Away, Flapping};
use crate::part::{Departure, Role};
use crate::told::qos;

/// Publishers on each node.
const PUBLISHERS: u64 = 2;

/// The `life` of the client set in which clients with wills connect: after all subscriptions.
pub(super) const WILL_STAGE: usize = 1;

/// Creates the clients for `nodes` nodes, with `act` as the prefix of ids and topics.
///
/// Unless the cluster `is_balanced`, no client withdraws a will: a partition move can lose its DISCONNECT.
pub(super) fn cast(
    act: &str,
    nodes: usize,
    is_balanced: bool,
    rng: &mut Rng,
    log: &mut Log,
) -> Vec<(Device, Role)> {
    let mut clients = Vec::new();
    for (number, node) in (0..).zip(0..nodes) {
        let mut add = |profile: Profile, role: Role| {
            let name = format!("{act}-{}", profile.name);
            clients.push((
                Device::new(
                    Profile {
                        name,
                        node,
                        ..profile
                    },
                    log,
                ),
                role,
            ));
        };
        for one in 0..PUBLISHERS {
            let (profile, mut publisher) = publisher(number * PUBLISHERS + one, rng);
            let below = |topic: &Rc<str>| Rc::from(format!("{act}/{topic}"));
            publisher.topics = publisher.topics.iter().map(below).collect();
            let retained = publisher.retained.iter();
            publisher.retained = retained.map(|(topic, qos)| (below(topic), *qos)).collect();
            publisher.delayed = below(&publisher.delayed);
            add(profile, Role::Publisher(publisher));
        }
        let exact = format!("t/{}", rng.within(0, 5));
        let sharing = *rng.pick(&[Always, Away, Flapping]);
        let plan = [
            ("all", Always, vec!["t/#"]),
            ("exact", Always, vec![&*exact]),
            ("rest", Always, vec!["r/#", "d/#", "w/#"]),
            ("away", Away, vec!["t/+", "d/#", "w/#"]),
            ("flapping", Flapping, vec!["t/#"]),
        ];
        for (place, (name, presence, filters)) in (number..).zip(plan) {
            let specs = filters.into_iter().map(|filter| {
                let qos = qos(rng.within(1, 2));
                spec(&format!("{act}/{filter}"), qos, 1)
            });
            let specs = specs.collect();
            let mut profile = profile(&format!("{name}-{node}"), place, rng);
            // A QoS 2 delivery waits for commits, so a small window cannot keep up with all topics.
            profile.receive_maximum = profile.receive_maximum.filter(|_| name == "exact");
            add(profile, Role::Subscriber(steady(presence, specs)));
        }
        for (name, mut client) in will_clients(WILL_STAGE, rng) {
            if is_balanced || client.departure == Departure::Killed {
                client.will.topic = Rc::from(format!("{act}/{}", client.will.topic));
                add(
                    profile(&format!("{name}-{node}"), 1, rng),
                    Role::WillClient(client),
                );
            }
        }
        let specs = vec![spec(&format!("$share/group/{act}/t/3"), qos(2), 1)];
        let profile = profile(&format!("sharing-{node}"), number, rng);
        add(profile, Role::Subscriber(steady(sharing, specs)));
    }
    clients
}
