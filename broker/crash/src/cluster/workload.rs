//! The clients of a phase, spread over the nodes.

use std::rc::Rc;

use crate::device::{Device, Profile};
use crate::log::Log;
use crate::mqtt::qos;
use crate::rng::Rng;
use crate::role::Presence::{Always, Flapping, Offline};
use crate::role::Role;
use crate::workload::{fixed_subscriber, profile, publisher, spec, will_clients};

/// Publishers on each node.
const PUBLISHERS: u64 = 2;

/// The `run_number` of the client set in which clients with wills connect: after all subscriptions.
pub(super) const WILL_RUN: usize = 1;

/// Creates the clients for `nodes` nodes, with `prefix` as the prefix of ids and topics.
pub(super) fn create_clients(
    prefix: &str,
    nodes: usize,
    rng: &mut Rng,
    log: &mut Log,
) -> Vec<(Device, Role)> {
    let mut clients = Vec::new();
    for (number, node) in (0..).zip(0..nodes) {
        let mut add = |profile: Profile, role: Role| {
            let name = format!("{prefix}-{}", profile.name);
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
            let prefixed = |topic: &Rc<str>| Rc::from(format!("{prefix}/{topic}"));
            publisher.topics = publisher.topics.iter().map(prefixed).collect();
            let retained = publisher.retained.iter();
            publisher.retained = retained
                .map(|(topic, qos)| (prefixed(topic), *qos))
                .collect();
            publisher.delayed = prefixed(&publisher.delayed);
            add(profile, Role::Publisher(publisher));
        }
        let exact = format!("t/{}", rng.within(0, 5));
        let sharing = *rng.pick(&[Always, Offline, Flapping]);
        let plan = [
            ("all", Always, vec!["t/#"]),
            ("exact", Always, vec![&*exact]),
            ("rest", Always, vec!["r/#", "d/#", "w/#"]),
            ("away", Offline, vec!["t/+", "d/#", "w/#"]),
            ("flapping", Flapping, vec!["t/#"]),
        ];
        for (ordinal, (name, presence, filters)) in (number..).zip(plan) {
            let specs = filters.into_iter().map(|filter| {
                let qos = qos(rng.within(1, 2));
                spec(&format!("{prefix}/{filter}"), qos, 1)
            });
            let specs = specs.collect();
            let profile = profile(&format!("{name}-{node}"), ordinal, rng);
            add(profile, Role::Subscriber(fixed_subscriber(presence, specs)));
        }
        for (name, mut client) in will_clients(WILL_RUN, rng) {
            client.will.topic = Rc::from(format!("{prefix}/{}", client.will.topic));
            add(
                profile(&format!("{name}-{node}"), 1, rng),
                Role::WillClient(client),
            );
        }
        let specs = vec![spec(&format!("$share/group/{prefix}/t/3"), qos(2), 1)];
        let profile = profile(&format!("sharing-{node}"), number, rng);
        add(profile, Role::Subscriber(fixed_subscriber(sharing, specs)));
    }
    clients
}
