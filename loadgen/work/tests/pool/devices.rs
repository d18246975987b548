//! Tenants, birth messages, delayed acknowledgements, and devices that both publish and respond.

use core::time::Duration;

use loadgen_plan::{Plan, file};

use crate::broker::Fault;
use crate::world::{World, options};

const DEVICES: &str = r#"
name = "devices"
run.version = 5
stage = [
  { name = "services", until = "sent", do = [{ verb = "connect", groups = ["backend", "controllers"] }] },
  { name = "devices", until = "sent", do = [{ verb = "connect", groups = ["devices"] }] },
  { name = "measure", until = "1s", do = [{ verb = "publish", groups = ["devices", "controllers"] }, { verb = "churn", groups = ["devices"] }] },
  { name = "drain", until = "settled", at_most = "5s", do = [{ verb = "stop", groups = ["devices", "controllers"] }] },
]

[[group]]
name = "backend"
clients = 1
subscribe = [{ filter = "data/#", qos = 1 }, { filter = "status/+", qos = 1 }]

[[group]]
name = "devices"
clients = 4
clean_start = false
session_expiry_s = 60
subscribe = [{ filter = "command/${i}", qos = 1 }]
publish = { topic = "data/${i}/${s%3}", qos = 1, rate = 2000, burst = 4 }
respond = { qos = 1, external = true }
will = { topic = "status/${i}", qos = 1, retain = true, birth = true }
churn = { rate = 20, abrupt = true, offline = "20ms" }

[[group]]
name = "controllers"
clients = 4
subscribe = [{ filter = "reply/${i}", qos = 1 }]
publish = { topic = "command/${i}", response = "reply/${i}", qos = 1, rate = 2000, schedule = "poisson" }
"#;

fn plan(text: &str) -> Plan {
    file::parse(text, &options(), 1.0).expect("a valid file")
}

#[test]
fn a_device_publishes_responds_and_announces_each_connection() {
    for (workers, receive_maximum) in [(1, None), (2, Some(1)), (1, Some(3))] {
        let mut world = World::new(plan(DEVICES), workers);
        (world.latency, world.broker.receive_maximum) =
            (Duration::from_micros(300), receive_maximum);
        let checks = world.run();
        assert_eq!(checks.violations, Vec::<String>::new());
        assert!(world.progress().is_settled(), "{:?}", world.progress());
        assert!(checks.wills >= 19, "{checks:?}");
        let stream_and_responses = world.tally.messages.sent + world.tally.intended.len();
        assert!(stream_and_responses > 7000, "{checks:?}");
        assert_eq!(world.delivered["devices"], 4, "the first birth messages");
        assert_eq!(world.broker.retained(), 4);
    }
}

#[test]
fn a_missing_birth_message_is_lost() {
    let mut world = World::new(plan(DEVICES), 1);
    world.broker.inject(Fault::Drop, |ordinal| ordinal == 2);
    let checks = world.run();
    assert_eq!((checks.lost, checks.wills_lost), (1, 0));
    assert!(checks.violations[1].contains("birth"), "{checks:?}");
}

#[test]
fn a_request_without_a_stamp_is_echoed_only_if_external_ones_are_expected() {
    for (external, corrupt_at) in [("true", 8), ("false", 4)] {
        let text = DEVICES.replace("external = true", &format!("external = {external}"));
        let (mut world, mut is_first) = (World::new(plan(&text), 1), true);
        world.broker.fault = Box::new(move |_, message| {
            if message.topic == "command/3" && core::mem::take(&mut is_first) {
                return Fault::Corrupt(0);
            }
            Fault::None
        });
        let checks = world.run();
        // The echo is corrupt at the controller, and else the request is at the device.
        let client = format!("client {corrupt_at}");
        assert_eq!(checks.corrupt, 1, "{checks:?}");
        assert!(checks.lost > 0, "{checks:?}");
        let mut examples = checks
            .violations
            .iter()
            .filter(|it| !it.contains("missing"));
        assert!(examples.any(|it| it.contains(&client)), "{checks:?}");
    }
}

#[test]
fn a_message_or_a_will_of_another_tenant_is_stray() {
    let with = |tenant: &str| {
        let text = DEVICES.replace(
            "\nclients = 4",
            &format!("\nclients = 4\ntenant = \"{tenant}\""),
        );
        let text = text.replace("\nclients = 1", "\nclients = 1\ntenant = \"t0\"");
        let mut world = World::new(plan(&text), 1);
        world.run_stage(0);
        world.run_stage(1);
        world.run_for(Duration::from_millis(10));
        let births = world.checks().stray;
        world.run_stage(2);
        world.run_stage(3);
        (births, world.checks())
    };
    assert_eq!(with("t0").1.violations, Vec::<String>::new());
    // This broker isolates nothing.
    let (births, checks) = with("t${i%2}");
    assert_eq!((births, checks.lost), (2, 0));
    assert!(checks.stray > 900, "{checks:?}");
}

#[test]
fn delayed_acknowledgements_overlap_and_excuse_no_loss() {
    let text = r#"
name = "delayed"
group = [
  { name = "consumer", clients = 1, subscribe = [{ filter = "t", qos = 1 }], ack_delay = "10ms" },
  { name = "device", clients = 1, publish = { topic = "t", qos = 1, rate = 5000, burst = 5 } },
]"#;
    let plan = plan(text);
    let measure = plan.stages.iter().position(|it| it.measured).unwrap();
    let mut world = World::new(plan, 1);
    world.broker.inject(Fault::Drop, |ordinal| ordinal == 100);
    (0..=measure).for_each(|stage| world.run_stage(stage));
    let held = world.broker.unacknowledged();
    assert!((50..=55).contains(&held), "{held} are unacknowledged");
    world.run_stage(measure + 1);
    assert_eq!(world.broker.unacknowledged(), 1, "only the dropped message");
    assert_eq!(world.checks().lost, 1);
    assert!(world.tally.intended.max() < 1_000_000);
}
