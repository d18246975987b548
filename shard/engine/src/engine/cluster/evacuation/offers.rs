//! Another node gives its sessions away, and offers one whose client is away.

use cluster_link::arbiter::OWN;
use cluster_link::link::{Claim, Letter, Offer, Older};
use wire_message::{ClientId, Instant};

use crate::engine::Engine;
use crate::engine::cluster::migration::Migration;
use crate::engine::shutdown::Stopping;
use crate::interface::{Address, Outputs};

impl Engine {
    /// This shard decides about the client id, so nobody can claim it in between: the session is fetched unless the
    /// client has connected somewhere since. An offer that comes at a bad time is not answered, and comes again.
    pub(crate) fn offered(
        &mut self,
        from: Address,
        offer: &Offer,
        now: Instant,
        out: &mut Outputs,
    ) {
        let client = self.clients.hash_of(&offer.client);
        let is_here = self.clients.find(&offer.client).is_some();
        let is_busy = self.clients.store.journal().is_congested() || self.stopping != Stopping::No;
        let Some(registry) = self.cluster.registry.as_deref() else {
            return;
        };
        let (members, claims) = (&registry.members, &registry.claims);
        let is_ready = members.arbiter(client) == members.own
            && claims.is_complete()
            && !registry.migrations.contains_key(&client);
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
                && let Some(to) = self.home_on(holder, client)
            {
                let node = source.0;
                self.send_letter(to, Letter::Older(Older { client, node }), now, out);
            }
            return;
        }
        let claim = Claim {
            client,
            above: offer.epoch,
            confirms: 0,
        };
        let mut verdict = self.decide(OWN, &claim, now);
        verdict.holders = vec![source.0];
        if let Some(registry) = self.cluster.registry.as_deref_mut() {
            let one = Migration::new(ClientId::new(&offer.client), None, false, now);
            registry.migrations.insert(client, one);
        }
        self.judged(&verdict, now, out);
        self.tick_soon(now);
    }
}
