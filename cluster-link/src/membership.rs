//! Cluster membership and failure detection, by SWIM gossip over encrypted datagrams.

mod admission;
mod codec;
mod context;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzz;
mod identity;
pub mod limits;
mod outputs;
mod profile;
mod reader;
mod rejoin;
mod replay;
mod seal;
mod settings;
mod timers;

use core::net::SocketAddr;
use std::sync::Arc;

use foca::{Foca, NoCustomBroadcast, State};
use rand::SeedableRng;
use rand::rngs::SmallRng;
use wire_message::Instant;

use self::admission::{Admission, Incarnations};
use self::codec::Codec;
use self::context::{GossipContext, Kind, member};
use self::identity::{Identity, REMOVED};
pub(crate) use self::reader::Reader;
use self::seal::{DatagramId, Sealer};
use self::timers::Timer;
use crate::NodeId;

pub use self::outputs::{Event, Member, Outputs};
pub use self::profile::{Profile, ProfileTooLong};
pub use self::seal::{ClusterKey, Keyring};
pub use self::settings::Settings;

type Swim = Foca<Identity, Codec, SmallRng, NoCustomBroadcast>;

/// Counts of rejected datagrams, by reason.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Refusals {
    /// Authentic, but not decodable.
    pub malformed: u64,
    /// From a superseded incarnation of a node.
    pub outdated: u64,
    /// From a permanently removed node.
    pub removed: u64,
    /// A duplicate, or older than the replay window.
    pub replayed: u64,
    /// Not authenticated by any accepted key.
    pub unsealed: u64,
}

/// One node's view of the cluster.
///
/// A node starts alone, and the reachability of others affects only this view. Pass in every datagram and timeout, then
/// process the [`Outputs`]. After a process stall, pass in pending datagrams before [`Self::handle_timeout`].
pub struct Membership {
    swim: Swim,
    gossip_io: GossipContext,
    incarnations: Incarnations,
    seeds: Vec<SocketAddr>,
    /// Selects the nodes to contact for a rejoin.
    rng: SmallRng,
    /// The cluster size for which the gossip timing is configured.
    size: usize,
    /// This node has left, or is removed or superseded, and neither sends nor receives.
    is_stopped: bool,
    content: Vec<u8>,
    refusals: Refusals,
}

impl Membership {
    /// Creates a node without known members. Its first timeout is due immediately.
    ///
    /// # Errors
    ///
    /// [`ProfileTooLong`].
    pub fn new(settings: Settings, now: Instant) -> Result<Self, ProfileTooLong> {
        settings.profile.check()?;
        let identity = Identity {
            node: settings.node,
            run: settings.run.min(REMOVED - 1),
            renewal: 0,
            profile: Arc::new(settings.profile),
        };
        let mut random = SmallRng::from_seed(core::array::from_fn(|at| settings.salt[at % 16]));
        let sealer = Sealer::new(settings.keys, &settings.cluster, settings.salt);
        let mut membership = Self {
            incarnations: Incarnations::new(identity.node, identity.run, settings.salt),
            swim: swim(identity, 1, random.fork(), false),
            gossip_io: GossipContext::new(sealer),
            seeds: settings.seeds,
            rng: random,
            size: 1,
            is_stopped: false,
            content: Vec::new(),
            refusals: Refusals::default(),
        };
        // There are no members to notify yet.
        let mut discarded = Outputs::default();
        for node in settings.removed {
            membership.mark_removed(node, now, &mut discarded);
        }
        membership
            .gossip_io
            .timers
            .add(Timer::RejoinRound, core::time::Duration::ZERO, now);
        Ok(membership)
    }

    /// The nodes that are up, except this one; those under suspicion count as up.
    pub fn members(&self) -> impl Iterator<Item = Member> {
        self.swim.iter_members().map(|known| member(known.id()))
    }

    /// Counts of rejected datagrams, by reason.
    #[must_use]
    pub const fn refusals(&self) -> Refusals {
        self.refusals
    }

    /// Processes a datagram received from `from`.
    pub fn handle_datagram(
        &mut self,
        from: SocketAddr,
        datagram: &[u8],
        now: Instant,
        out: &mut Outputs,
    ) {
        if self.is_stopped {
            return;
        }
        let mut content = core::mem::take(&mut self.content);
        match self.gossip_io.sealer.open(datagram, &mut content) {
            Some(datagram_id) => {
                if self
                    .handle_content(from, datagram_id, &content, now, out)
                    .is_none()
                {
                    self.refusals.malformed += 1;
                }
            }
            None => self.refusals.unsealed += 1,
        }
        self.content = content;
        self.resize();
    }

    /// Does what is due at `now`. Early or repeated calls are harmless.
    pub fn handle_timeout(&mut self, now: Instant, out: &mut Outputs) {
        while let Some(timer) = self.gossip_io.timers.pop(now) {
            match timer {
                Timer::RejoinRound => self.rejoin_round(now, out),
                Timer::Swim(timer) => {
                    let done = self.swim.handle_timer(timer, self.gossip_io.at(now, out));
                    debug_assert!(done.is_ok(), "{done:?}");
                }
            }
        }
        self.resize();
    }

    /// When to call [`Self::handle_timeout`]; ask again after every other call.
    #[must_use]
    pub fn next_timeout(&self) -> Option<Instant> {
        self.gossip_io.timers.next_due()
    }

    /// Replaces the seed addresses, for example after a DNS change.
    pub fn set_seeds(&mut self, seeds: Vec<SocketAddr>) {
        self.seeds = seeds;
    }

    /// Updates this node's profile. Other nodes continue to see it as up.
    ///
    /// # Errors
    ///
    /// [`ProfileTooLong`]; nothing changes then.
    pub fn set_profile(
        &mut self,
        profile: Profile,
        now: Instant,
        out: &mut Outputs,
    ) -> Result<(), ProfileTooLong> {
        profile.check()?;
        if self.is_stopped {
            return Ok(());
        }
        let identity = Identity {
            renewal: self.swim.identity().renewal + 1,
            profile: Arc::new(profile),
            ..self.swim.identity().clone()
        };
        // With foca's own identity change, the cluster would briefly consider the node down.
        self.restart_swim(identity, false, now, out);
        let gossiped = self.swim.gossip(self.gossip_io.at(now, out));
        debug_assert!(gossiped.is_ok(), "{gossiped:?}");
        Ok(())
    }

    /// Leaves the cluster gracefully and stops gossiping. Other nodes mark this one as down immediately.
    pub fn leave(&mut self, now: Instant, out: &mut Outputs) {
        if !self.is_stopped {
            self.restart_swim(self.local_identity().clone(), true, now, out);
            let left = self.swim.leave_cluster(self.gossip_io.at(now, out));
            debug_assert!(left.is_ok(), "{left:?}");
            self.is_stopped = true;
            self.gossip_io.timers.clear();
        }
    }

    /// Handles a decrypted datagram; `None` if it is malformed.
    fn handle_content(
        &mut self,
        from: SocketAddr,
        datagram_id: DatagramId,
        content: &[u8],
        now: Instant,
        out: &mut Outputs,
    ) -> Option<()> {
        let (kind, body) = content.split_first()?;
        let mut reader = Reader(body);
        let sender = Identity::read_without_profile(&mut reader, |_| {
            Some(Arc::clone(&self.local_identity().profile))
        })?;
        if datagram_id.salt == self.gossip_io.sealer.salt() {
            // This node is among its own seeds.
            return Some(());
        }
        match self
            .incarnations
            .admit(sender.node, sender.run, datagram_id)
        {
            Admission::Fresh if sender.node == self.local_identity().node => {
                self.end(Event::Superseded { run: sender.run }, out);
                return Some(());
            }
            Admission::Fresh => {}
            Admission::Outdated(latest) => {
                self.refusals.outdated += 1;
                self.send_superseded(from, sender.run, latest, out);
                return Some(());
            }
            Admission::Replayed => {
                self.refusals.replayed += 1;
                return Some(());
            }
        }
        if self.removed().any(|node| node == sender.node) {
            self.refusals.removed += 1;
            self.send_removed(from, &[sender.node], out);
            return Some(());
        }
        self.handle_message(Kind::of(*kind)?, from, body, now, out)
    }

    /// Handles a message from an admitted sender.
    fn handle_message(
        &mut self,
        kind: Kind,
        from: SocketAddr,
        body: &[u8],
        now: Instant,
        out: &mut Outputs,
    ) -> Option<()> {
        let mut reader = Reader(body);
        let sender = Identity::read_without_profile(&mut reader, |_| {
            Some(Arc::clone(&self.local_identity().profile))
        })?;
        match kind {
            Kind::Swim => {
                let was_up = self.gossip_io.up.contains(&sender.node);
                let taken = self.swim.handle_data(body, self.gossip_io.at(now, out));
                if !was_up && self.gossip_io.up.contains(&sender.node) {
                    self.send_removed(from, &self.removed().collect::<Vec<_>>(), out);
                }
                taken.ok()
            }
            Kind::Removed => {
                while !reader.0.is_empty() {
                    let node = NodeId(reader.array()?);
                    if node == self.local_identity().node {
                        self.end(Event::Removed, out);
                        break;
                    }
                    self.mark_removed(node, now, out);
                }
                Some(())
            }
            Kind::Superseded => {
                let (old, run) = (reader.array()?, u64::from_be_bytes(reader.array()?));
                if u64::from_be_bytes(old) == self.local_identity().run {
                    self.end(Event::Superseded { run }, out);
                }
                Some(())
            }
        }
    }

    /// Restarts SWIM as `identity`, keeping the member list.
    fn restart_swim(
        &mut self,
        identity: Identity,
        is_leaving: bool,
        now: Instant,
        out: &mut Outputs,
    ) {
        let fresh = swim(identity, self.size, self.rng.fork(), is_leaving);
        let old = core::mem::replace(&mut self.swim, fresh);
        self.gossip_io.timers.clear_swim();
        let known = old
            .iter_membership_state()
            .map(|known| match known.state() {
                State::Alive | State::Suspect => {
                    foca::Member::new(known.id().clone(), known.incarnation(), State::Alive)
                }
                State::Down => known.clone(),
            });
        let applied = self
            .swim
            .apply_many(known, false, self.gossip_io.at(now, out));
        debug_assert!(applied.is_ok(), "{applied:?}");
    }

    /// Adapts the gossip timing to the cluster size.
    fn resize(&mut self) {
        let size = self.swim.num_members() + 1;
        if size != self.size {
            self.size = size;
            let set = self.swim.set_config(settings::gossip(size));
            debug_assert!(set.is_ok(), "{set:?}");
        }
    }

    /// Tells the sender of incarnation `run` that incarnation `latest` has replaced it.
    fn send_superseded(&mut self, to: SocketAddr, run: u64, latest: u64, out: &mut Outputs) {
        let own = self.swim.identity();
        self.gossip_io.send(to, Kind::Superseded, out, |bytes| {
            own.write_without_profile(bytes);
            bytes.extend(run.to_be_bytes());
            bytes.extend(latest.to_be_bytes());
        });
    }

    /// Stops gossiping and reports the reason.
    fn end(&mut self, why: Event, out: &mut Outputs) {
        self.is_stopped = true;
        self.gossip_io.timers.clear();
        out.events.push(why);
    }

    const fn local_identity(&self) -> &Identity {
        self.swim.identity()
    }
}

fn swim(identity: Identity, size: usize, random: SmallRng, is_leaving: bool) -> Swim {
    let codec = Codec::new(identity.clone(), is_leaving);
    Foca::new(identity, settings::gossip(size), random, codec)
}
