//! One slow link delays only its own traffic.
//!
//! The path between two machines has little bandwidth. A camera on the *near* one sends bulk messages with QoS 0 to a viewer on
//! the *far* one, in most runs more than the path carries. All machines but the far one are healthy. Their clients use other topics, and
//! must get each answer and delivery within [`DELAY_MAX`] and stay connected. The only exception is a session that the far node
//! has led, which is disconnected if that node is failed.
//!
//! Source: guide/cluster-reference.md, which bounds the delay that another node causes by its failover.

mod bystander;

use core::time::Duration;

use wire_client::Settings;
use wire_message::Qos;

use self::bystander::{Bystander, Job};
use super::bottleneck::Bottleneck;
use super::context::{AFTERMATH, Context, NEVER, label};
use super::node_client::{NodeClient, session};
use super::world::World;
use crate::client::Event;
use crate::history::{Ending, Published};
use crate::violation::{Checked, ensure};

/// The longest wait of a healthy node's client. It leaves the cluster the time to fail the far node.
const DELAY_MAX: Duration = AFTERMATH;

/// The time for which the camera sends.
const LOAD_MS: u64 = 12_000;

/// The time within which the cluster must have started, and within which it must have caught up once the path is fast.
const SETTLING: Duration = Duration::from_secs(12);

const BULK_TOPIC: &str = "$video";
const BULK_BYTES: usize = 4_000;

/// The path and the load of a run.
#[derive(Clone, Copy, Debug)]
struct Load {
    near: usize,
    far: usize,
    /// The bandwidth of the path.
    bytes_per_ms: usize,
    /// The camera's rate, in percent of that.
    percent: usize,
}

impl Load {
    fn draw(context: &mut Context) -> Self {
        let (rng, machines) = (&mut context.rng, context.machines);
        let near = rng.below(machines);
        Self {
            near,
            far: (near + 1 + rng.below(machines - 1)) % machines,
            bytes_per_ms: rng.pick(&[100, 150]),
            percent: rng.pick(&[50, 200, 300, 500]),
        }
    }

    const fn saturates(self) -> bool {
        self.percent > 100
    }
}

pub(super) struct Saturation<'a> {
    world: &'a mut World,
    load: Load,
    camera: NodeClient,
    viewer: NodeClient,
    bystanders: Vec<Bystander>,
    /// The bytes that the camera may send. `None` before and after the load.
    credit: Option<usize>,
}

impl<'a> Saturation<'a> {
    pub(super) fn new(world: &'a mut World) -> Self {
        let context = &mut world.context;
        let load = Load::draw(context);
        context.log(format_args!("{load:?}"));
        world.network.bottleneck = Some(Bottleneck::new([load.near, load.far], load.bytes_per_ms));
        let mut bystanders = Vec::new();
        for machine in (0..context.machines).filter(|it| *it != load.far) {
            for job in Job::ALL {
                for is_stored in [false, true] {
                    bystanders.push(Bystander::new(job, machine, is_stored, load, context));
                }
            }
        }
        let [camera, viewer] =
            ["camera", "viewer"].map(|id| NodeClient::new(id.into(), Settings::default(), context));
        Self {
            world,
            load,
            camera,
            viewer,
            bystanders,
            credit: None,
        }
    }

    pub(super) fn run(mut self) -> Checked {
        self.wait_for(Self::step_cluster, |it| it.world.check_rejoined())?;
        self.wait_for(Self::step, Self::check_idle)?;
        if self.load.saturates() {
            self.world.context.disturbed_until = NEVER;
        }
        self.credit = Some(0);
        for _ in 0..LOAD_MS {
            self.step()?;
        }
        self.credit = None;
        self.check_exclusions()?;
        if let Some(bottleneck) = &mut self.world.network.bottleneck {
            bottleneck.lift();
        }
        self.wait_for(Self::step, |it| {
            it.check_idle()?;
            it.world.oracle.check_delivered(&it.world.context.history)
        })?;
        self.world.check_deliveries()?;
        self.world.balance.check(&self.world.nodes)
    }

    fn check_idle(&self) -> Checked {
        let is_watching = self.viewer.is_connected() && self.viewer.has_no_work();
        ensure(
            is_watching && self.camera.is_connected(),
            "liveness",
            || "the camera or the viewer is not served".to_owned(),
        )?;
        self.bystanders.iter().try_for_each(Bystander::check_idle)
    }

    /// Checks that no healthy node has been failed.
    fn check_exclusions(&self) -> Checked {
        let hosts = self.world.hosts.iter().map(|it| it.process);
        let mut healthy = hosts.filter(|it| it.machine_index() != self.load.far);
        healthy.try_for_each(|it| {
            let maps = self.world.consensus.maps.iter();
            let mut since_joined = maps.skip_while(|map| !map.is_live(it.member));
            ensure(
                since_joined.all(|map| map.is_live(it.member)),
                "exclusion",
                || {
                    format!(
                        "n{} was failed, though it is healthy",
                        label(it.member.node)
                    )
                },
            )
        })
    }

    fn wait_for(&mut self, step: fn(&mut Self) -> Checked, check: fn(&Self) -> Checked) -> Checked {
        let deadline = self.world.context.now + SETTLING;
        loop {
            (0..50).try_for_each(|_| step(self))?;
            let result = check(self);
            if result.is_ok() || self.world.context.now >= deadline {
                return result;
            }
        }
    }

    fn step_cluster(&mut self) -> Checked {
        self.world.step_cluster()
    }

    fn step(&mut self) -> Checked {
        self.step_cluster()?;
        self.step_bulk()?;
        let (environment, is_active) = (&mut self.world.cluster(), self.credit.is_some());
        for index in 0..self.bystanders.len() {
            if let Some(message) = self.bystanders[index].step(is_active, environment)? {
                for bystander in &mut self.bystanders {
                    bystander.expect(message, environment.context);
                }
            }
        }
        Ok(())
    }

    /// Keeps the camera and the viewer connected, and sends the messages that are due. Nothing is promised to these two.
    fn step_bulk(&mut self) -> Checked {
        let (environment, load) = (&mut self.world.cluster(), self.load);
        if let Some(credit) = &mut self.credit {
            *credit += load.bytes_per_ms * load.percent / 100;
            if *credit >= BULK_BYTES {
                *credit -= BULK_BYTES;
                let message = Published::new(BULK_TOPIC, Qos::AtMostOnce, BULK_BYTES);
                self.camera.publish(message, environment);
            }
        }
        for (client, machine) in [(&mut self.camera, load.near), (&mut self.viewer, load.far)] {
            if client.connection.is_none() {
                client.connect(machine, session(false), environment);
            }
            let (events, has_ended) = client.poll(environment)?;
            for event in events {
                if matches!(event, Event::Connected { .. }) && machine == load.far {
                    client.subscribe(&[BULK_TOPIC], Qos::AtMostOnce, environment);
                }
                let is_delivery = matches!(event, Event::Delivered(_));
                environment.context.stats.bulk_deliveries += u64::from(is_delivery);
            }
            if has_ended {
                client.leave(Ending::ByBroker, environment.context);
            }
            client.flush(environment.nodes, environment.context.now);
        }
        Ok(())
    }
}
