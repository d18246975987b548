//! Session ownership for the client IDs that this node coordinates.

use std::collections::VecDeque;

use crate::{Peer, PeerSet};

/// The order of the claims to a client id: the holder with the highest epoch has the session.
///
/// An epoch is at least the wall time in milliseconds. A new claim therefore outranks an earlier one even if all
/// records of that were lost, within clock skew.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Epoch(pub u64);

/// The peer number reserved for the coordinator itself.
pub const OWN: Peer = Peer(127);

const _: () = assert!(OWN.0 as usize == crate::PEERS_MAX - 1, "the last number");

/// A node that has the session of a client id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Holding {
    /// The owner's peer number on the coordinator.
    pub holder: Peer,
    /// The epoch of its claim.
    pub epoch: Epoch,
}

/// The reply to a claim, which makes the claimant the owner of the client ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Verdict {
    /// The epoch assigned to the claim.
    pub epoch: Epoch,
    /// The previous owner, from which to take over the session.
    pub before: Option<Holding>,
    /// Nodes that have not reported their sessions yet, and so must be queried too.
    pub unheard: PeerSet,
}

/// The claims that this node coordinates, at 16 bytes each plus spare capacity.
#[derive(Debug)]
pub struct Claims {
    /// Sorted by client. The lower bits of a client's hash choose a page.
    pages: Vec<Vec<Entry>>,
    len: usize,
    unheard: PeerSet,
    /// Pages still to be swept for clients whose coordinator has changed.
    stale: VecDeque<usize>,
}

/// The ownership record of a client ID.
#[derive(Clone, Copy)]
struct ClaimRecord {
    last: Holding,
    /// A later claim was annulled. The client may have a session that was reported before that, or never.
    is_uncertain: bool,
}

/// A client ID hash and its packed record: 1 bit of uncertainty, 56 of epoch and 7 of owner.
type Entry = (u64, u64);

const _: () = assert!(size_of::<Entry>() == 16);

/// The epoch of an annulled claim.
const ANNULLED: Epoch = Epoch(0);

/// Average claims per page above which a page is split.
const PAGE_CLAIMS: usize = 64;

impl Default for Claims {
    fn default() -> Self {
        Self {
            pages: vec![Vec::new()],
            len: 0,
            unheard: PeerSet::EMPTY,
            stale: VecDeque::new(),
        }
    }
}

impl Claims {
    /// Records that a client connects to `claimant`. `now` is wall time in milliseconds.
    pub fn claim(&mut self, client: u64, claimant: Peer, now: u64) -> Verdict {
        let before = self.holding(client);
        let next = before.map_or(ANNULLED.0, |before| before.epoch.0) + 1;
        let epoch = Epoch(next.max(now));
        let holding = Holding {
            holder: claimant,
            epoch,
        };
        let known = ClaimRecord {
            last: holding,
            is_uncertain: false,
        };
        self.set(client, Some(known));
        Verdict {
            epoch,
            before,
            unheard: self.unheard,
        }
    }

    /// Records a session or claim that a node reports after a coordinator change. On a conflict, returns the one with
    /// the lower epoch, which must end.
    pub fn report(&mut self, client: u64, reported: Holding) -> Option<Holding> {
        let known = self.known(client);
        let last = known.map(|known| known.last);
        if last.is_some_and(|last| last.holder != reported.holder && last.epoch >= reported.epoch) {
            return Some(reported);
        }
        let known = ClaimRecord {
            last: reported,
            is_uncertain: known.is_some_and(|known| known.is_uncertain),
        };
        self.set(client, Some(known));
        // A node reports an older claim only if its later one failed, so it never conflicts with itself.
        last.filter(|last| last.holder != reported.holder && last.epoch != ANNULLED)
    }

    /// Releases the claim of a session that has ended, unless a later claim exists.
    pub fn release(&mut self, client: u64, ended: Holding) {
        let known = self.known(client).filter(|known| known.last == ended);
        if known.is_some_and(|known| known.is_uncertain) {
            self.annul(client, ended);
        } else if known.is_some() {
            self.set(client, None);
        }
    }

    /// Annuls a claim that produced no session, if the latest claim is this one or an earlier one of the same node. Any
    /// other session then outranks it. Reports of other sessions may already have been rejected, so the record survives
    /// every release until the next claim, whose claimant learns that a session may exist.
    pub fn annul(&mut self, client: u64, annulled: Holding) {
        let holder = annulled.holder;
        if self
            .holding(client)
            .is_some_and(|known| known.holder == holder && known.epoch <= annulled.epoch)
        {
            let last = Holding {
                holder,
                epoch: ANNULLED,
            };
            let known = ClaimRecord {
                last,
                is_uncertain: true,
            };
            self.set(client, Some(known));
        }
    }

    /// The holder of a client id.
    #[must_use]
    pub fn holding(&self, client: u64) -> Option<Holding> {
        self.known(client).map(|known| known.last)
    }

    fn known(&self, client: u64) -> Option<ClaimRecord> {
        let page = &self.pages[page_index(client, self.pages.len())];
        let at = page
            .binary_search_by_key(&client, |(client, _)| *client)
            .ok()?;
        Some(unpack(page[at].1))
    }

    /// Handles a membership change. `unheard` are the nodes that must report their sessions to this one. Call
    /// [`Self::sweep`] to drop clients whose coordinator has changed.
    pub fn change(&mut self, unheard: PeerSet) {
        self.unheard = unheard;
        self.stale = (0..self.pages.len()).collect();
    }

    /// Stops waiting for a node that has reported all its sessions or left.
    pub const fn heard(&mut self, peer: Peer) {
        self.unheard.remove(peer);
    }

    /// Whether all nodes have reported their sessions: then a client id without a holder has no session.
    #[must_use]
    pub const fn is_complete(&self) -> bool {
        self.unheard.is_empty()
    }

    /// Drops clients for which `is_mine` is false from up to `budget` pages of about 64. Returns true when the sweep is
    /// complete.
    pub fn sweep(&mut self, budget: usize, is_mine: impl Fn(u64) -> bool) -> bool {
        for page in self.stale.drain(..budget.min(self.stale.len())) {
            let page = &mut self.pages[page];
            let before = page.len();
            page.retain(|(client, _)| is_mine(*client));
            page.shrink_to_fit();
            self.len -= before - page.len();
        }
        self.stale.is_empty()
    }

    /// Clients with a holder.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.len
    }

    /// Whether no client has a holder.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }

    fn set(&mut self, client: u64, known: Option<ClaimRecord>) {
        let page_index = page_index(client, self.pages.len());
        let page = &mut self.pages[page_index];
        let found = page.binary_search_by_key(&client, |(client, _)| *client);
        match (found, known) {
            (Ok(at), Some(known)) => page[at].1 = pack(known),
            (Ok(at), None) => {
                page.remove(at);
                self.len -= 1;
            }
            (Err(at), Some(known)) => {
                if page.len() == page.capacity() {
                    page.reserve_exact(4);
                }
                page.insert(at, (client, pack(known)));
                self.len += 1;
            }
            (Err(_), None) => {}
        }
        if self.len > self.pages.len() * PAGE_CLAIMS {
            self.split();
        }
    }

    /// Splits one page in two.
    fn split(&mut self) {
        let (new, count) = (self.pages.len(), self.pages.len() + 1);
        let from = new - (1 << new.ilog2());
        let (stay, go) = core::mem::take(&mut self.pages[from])
            .into_iter()
            .partition::<Vec<_>, _>(|(client, _)| page_index(*client, count) == from);
        self.pages.push(go);
        self.pages[from] = stay;
        self.pages[from].shrink_to_fit();
        self.pages[new].shrink_to_fit();
        if self.stale.contains(&from) {
            self.stale.push_back(new);
        }
    }
}

/// A client's page among `pages`: linear hashing.
fn page_index(client: u64, pages: usize) -> usize {
    let low = |bits: u32| usize::try_from(client & ((1 << bits) - 1)).expect("few bits");
    let level = pages.ilog2();
    let page = low(level + 1);
    if page < pages { page } else { low(level) }
}

const fn pack(known: ClaimRecord) -> u64 {
    let Holding { holder, epoch } = known.last;
    (known.is_uncertain as u64) << 63 | epoch.0 << 8 >> 1 | holder.0 as u64
}

fn unpack(packed: u64) -> ClaimRecord {
    let last = Holding {
        holder: Peer(u8::try_from(packed & 127).expect("7 bits")),
        epoch: Epoch(packed << 1 >> 8),
    };
    ClaimRecord {
        last,
        is_uncertain: packed >> 63 == 1,
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// Claims are ordered by arrival regardless of the clock, and the last one wins.
        #[test]
        fn the_last_claim_holds(
            steps in prop::collection::vec((0..500_u64, 0..9_u8, 0..50_u64, 0..8_u8), 0..1_500),
        ) {
            let (mut claims, mut model) = (Claims::default(), BTreeMap::new());
            for (client, peer, now, what) in steps {
                let (client, peer) = (client.wrapping_mul(0x9e37_79b9_7f4a_7c15), Peer(peer));
                if what == 0 {
                    if let Some(ended) = model.remove(&client) {
                        claims.release(client, ended);
                        // A late release of an earlier session.
                        claims.release(client, ended);
                    }
                } else {
                    let verdict = claims.claim(client, peer, now);
                    let holding = Holding { holder: peer, epoch: verdict.epoch };
                    let before = model.insert(client, holding);
                    prop_assert_eq!(verdict.before, before);
                    prop_assert!(before.is_none_or(|before| before.epoch < verdict.epoch));
                }
                prop_assert_eq!(claims.len(), model.len());
            }
            for (client, holding) in model {
                prop_assert_eq!(claims.holding(client), Some(holding));
            }
        }

        /// A new coordinator recovers the latest claim from reports in any order.
        #[test]
        fn a_new_coordinator_recovers_the_latest_claim(
            peers in prop::collection::vec(0..6_u8, 1..20), order in any::<u64>(),
        ) {
            let (mut old, mut last) = (Claims::default(), BTreeMap::new());
            for peer in peers.iter().map(|peer| Peer(*peer)) {
                // Takeovers that failed: each node still has what it claimed last.
                let Verdict { epoch, .. } = old.claim(7, peer, 0);
                last.insert(peer, Holding { holder: peer, epoch });
            }
            let mut reports = last.values().copied().collect::<Vec<_>>();
            reports.sort_by_key(|report| (report.epoch.0 + 1).wrapping_mul(order | 1));
            let (mut new, mut ended) = (Claims::default(), Vec::new());
            for report in &reports {
                ended.extend(new.report(7, *report));
            }
            prop_assert_eq!(new.holding(7), old.holding(7));
            prop_assert_eq!(ended.len(), last.len() - 1, "all others end, each once");
            prop_assert!(!ended.contains(&old.holding(7).expect("it was claimed")));
        }
    }

    #[test]
    fn claims_list_unreported_nodes_after_a_membership_change() {
        let mut claims = Claims::default();
        for client in 0..10_000_u64 {
            claims.claim(client, Peer(1), 0);
        }
        let mut unheard = PeerSet::EMPTY;
        unheard.insert(Peer(1));
        unheard.insert(Peer(2));
        claims.change(unheard);
        assert_eq!(claims.claim(5, Peer(2), 0).unheard, unheard);
        claims.heard(Peer(1));
        claims.heard(Peer(2));
        assert!(claims.claim(6, Peer(2), 0).unheard.is_empty());
        let rounds = (1..1_000).find(|_| claims.sweep(8, |client| client % 4 == 0));
        assert!(rounds.is_some_and(|rounds| rounds > 10), "{rounds:?}");
        assert_eq!(claims.len(), 2_500);
        assert!(claims.holding(4).is_some() && claims.holding(5).is_none());
    }

    #[test]
    fn an_annulled_claim_hides_no_session_and_stays_recorded() {
        let mut claims = Claims::default();
        let reported = |holder, epoch| Holding {
            holder: Peer(holder),
            epoch: Epoch(epoch),
        };
        claims.claim(5, Peer(1), 100);
        assert_eq!(claims.report(5, reported(2, 50)), Some(reported(2, 50)));
        claims.annul(5, reported(3, 100));
        assert_eq!(claims.holding(5), Some(reported(1, 100)), "it is another's");
        claims.annul(5, reported(1, 99));
        assert_eq!(
            claims.holding(5),
            Some(reported(1, 100)),
            "it is a later one"
        );
        claims.annul(5, reported(1, 100));
        assert_eq!(claims.holding(5), Some(reported(1, 0)));
        assert_eq!(claims.report(5, reported(2, 50)), None);
        assert_eq!(claims.report(5, reported(4, 40)), Some(reported(4, 40)));
        assert_eq!(claims.holding(5), Some(reported(2, 50)));
        claims.release(5, reported(2, 50));
        assert_eq!(claims.holding(5), Some(reported(2, 0)), "4 has one");
        claims.claim(5, Peer(3), 200);
        claims.release(5, reported(3, 200));
        assert_eq!(claims.holding(5), None, "3 has asked all");
    }
}
