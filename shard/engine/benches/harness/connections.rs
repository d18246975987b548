//! Idle clients and offline sessions.

use std::time::Duration;

use shard_engine::Input;
use wire_message::ClientId;

use super::{Bench, NOW, SEED};

impl Bench {
    /// Connects idle clients.
    #[allow(dead_code, reason = "used by one benchmark")]
    pub(crate) fn connect_idle(&mut self, clients: usize) {
        for number in 0..clients {
            if number % 256 == 0 {
                self.room();
            }
            let name = format!("guest-{number:07}");
            let client = self.clients.len();
            let shard = ClientId::home(&name, self.engines.len(), SEED).index();
            self.accept(shard, client);
            self.send_connect(client, &name);
        }
    }

    /// Creates offline persistent sessions, optionally with one distinct subscription each.
    #[allow(dead_code, reason = "not used by the tests")]
    pub(crate) fn create_offline_sessions(&mut self, sessions: usize, subscribes: bool) {
        assert!(self.settings.stored, "offline sessions need a store");
        let client = self.clients.len();
        self.accept(0, client);
        for number in 0..sessions {
            if number % 256 == 0 {
                self.room();
            }
            let name = format!("device-{number:07}");
            let topic = format!("site/plant{}/{name}/command", number % 100);
            let shard = ClientId::home(&name, self.engines.len(), SEED).index();
            self.accept(shard, client);
            self.send_connect(client, &name);
            if subscribes {
                self.subscribe(client, &topic);
            }
            let connection = self.clients[client].key;
            self.clients[client].unsent.clear();
            let lost = Input::Closed { connection };
            self.engines[shard].handle_input(lost, NOW, &mut self.outs[shard]);
            self.perform(shard);
            self.end_turns();
        }
        // Let the connections' timers expire.
        for shard in 0..self.engines.len() {
            let later = NOW + Duration::from_mins(5);
            while self.engines[shard]
                .next_timeout()
                .is_some_and(|due| due <= later)
            {
                self.engines[shard].handle_timeout(later, &mut self.outs[shard]);
                self.perform(shard);
                self.end_turns();
            }
        }
    }
}
