//! The receiving side of an evacuation: another node offers an offline session.

use cluster_link::arbiter::OWN;
use cluster_link::link::{Letter, Offer, Older};
use wire_message::{ClientId, Instant};

use crate::engine::Engine;
use crate::engine::cluster::migration::Migration;
use crate::engine::cluster::ownership::new_claim;
use crate::engine::shutdown::Stopping;
use crate::interface::{Address, Outputs};

impl Engine {
    /// This shard decides about the client id, so nobody can claim it in between: the session is fetched unless the
    /// client has connected somewhere since. An offer that comes at a bad time is not answered, and comes again.
    pub(crate) fn handle_offer(
        &mut self,
        from: Address,
        offer: &Offer,
        now: Instant,
        out: &mut Outputs,
    ) {
        let client = self.clients.hash_of(&offer.client);
        let is_here = self.clients.find(&offer.client).is_some();
        let is_busy = self.clients.store.journal().is_congested() || self.stopping != Stopping::No;
        let Some(members) = self.cluster.members.set() else {
            return;
        };
        let claims = self.cluster.ownership.claims();
        let is_ready = members.coordinator(client) == members.own
            && claims.is_complete()
            && !self.cluster.migrations.contains(client);
        let source = from.node.and_then(|peer| members.node(peer));
        let Some(source) = source.filter(|_| is_ready && !is_busy) else {
            return;
        };
        let last = claims.holding(client);
        let last = last.filter(|last| last.epoch.0 > offer.epoch && last.holder != OWN);
        let holder = last.and_then(|last| members.node(last.holder));
        if is_here {
            self.merge(client, source, now, out);
            return;
        }
        if let Some(holder) = holder {
            // The client has a later session there, which gets what waits in this one.
            if holder != source
                && let Some(to) = self.cluster.members.home_on(holder, client)
            {
                let node = source.0;
                self.send_rpc(to, Letter::Older(Older { client, node }), now, out);
            }
            return;
        }
        let mut verdict = self.grant_claim(OWN, &new_claim(client, offer.epoch), now);
        verdict.holders = vec![source.0];
        let one = Migration::new(ClientId::new(&offer.client), None, false, now);
        self.put_migration(client, one);
        self.handle_verdict(&verdict, now, out);
        self.tick_soon(now);
    }
}
