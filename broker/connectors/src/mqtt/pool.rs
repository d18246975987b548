//! The connections that actions publish on.
//!
//! Each one costs keep-alive traffic, so with generated client IDs only the first is always open.

use std::sync::{Arc, OnceLock};

use futures_util::future::try_join_all;
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::Mqtt;
use super::duty::Duty;
use super::session::{Session, Sharing};
use super::subscriber::Subscription;
use crate::contract::Identity;

/// Keep-alive intervals without a message after which an on-demand connection is closed. By then,
/// its pings have cost about as many bytes as a new handshake.
const IDLE_KEEP_ALIVES: u32 = 10;

pub(crate) struct Pool {
    mqtt: Mqtt,
    pub(super) identity: Identity,
    /// At least one.
    permanent: Vec<Arc<Session>>,
    /// The rest of `pool_size`. A slot is locked while it connects.
    on_demand: Vec<Mutex<Option<OnDemand>>>,
    /// With generated client IDs, the connection that actions share with the sources that have `no_local`, and its duty.
    no_local: Mutex<Option<(Duty, Arc<Session>)>>,
    /// Why the pool is being replaced. Its client IDs then belong to the next pool, so it opens no further connection.
    failure: OnceLock<String>,
}

struct OnDemand {
    session: Arc<Session>,
    used_at: Instant,
}

impl Pool {
    pub(super) async fn open(mqtt: &Mqtt, identity: &Identity) -> Result<Self, String> {
        let client_ids = mqtt.permanent_ids(identity)?;
        let mut opening = Vec::new();
        for (index, id) in client_ids.iter().enumerate() {
            let takes_all = index == 0 && mqtt.has_exact_ids();
            let sharing = Sharing {
                sources: identity.sources.clone().filter(|_| takes_all),
                takes_all,
                is_persistent: takes_all && mqtt.is_persistent(),
            };
            // A connectivity test has no will, since its disconnect does not mean that the bridge is down.
            let has_will = index == 0 && identity.sources.is_some();
            opening.push(mqtt.open_session(id, sharing, has_will));
        }
        let permanent = try_join_all(opening).await?;
        let on_demand = if mqtt.has_exact_ids() {
            0
        } else {
            mqtt.settings.pool_size - 1
        };
        Ok(Self {
            mqtt: mqtt.clone(),
            identity: identity.clone(),
            permanent: permanent.into_iter().map(Arc::new).collect(),
            on_demand: (0..on_demand).map(|_| Mutex::default()).collect(),
            no_local: Mutex::default(),
            failure: OnceLock::new(),
        })
    }

    /// The connection that has the will, and with exact client IDs the sources.
    pub(super) fn first(&self) -> &Session {
        &self.permanent[0]
    }

    /// What this node does for the source `name`.
    pub(super) fn duty(&self, name: &str, subscription: &Subscription) -> Duty {
        if subscription.no_local && !self.mqtt.has_exact_ids() {
            self.no_local_duty()
        } else {
            self.duty_of((name, subscription))
        }
    }

    fn duty_of(&self, source: (&str, &Subscription)) -> Duty {
        let Identity {
            node, placement, ..
        } = &self.identity;
        match placement {
            Some(placement) => Duty::of(&self.mqtt, source, node, &placement.borrow()),
            None => Duty::Wait,
        }
    }

    /// The sources with `no_local` have one session, so all run where the first of them does.
    fn no_local_duty(&self) -> Duty {
        let first = self.identity.sources.as_ref().and_then(|sources| {
            let sources = sources.borrow();
            let is_kept = self.mqtt.is_persistent();
            let first = sources.values().find(|it| {
                it["parameters"]["no_local"] == true && (is_kept || it["enable"] == true)
            })?;
            Subscription::parse(&first["parameters"]).ok()
        });
        match first.filter(|_| !self.mqtt.has_exact_ids()) {
            Some(first) => self.duty_of((self.identity.connector.as_str(), &first)),
            None => Duty::StandBy,
        }
    }

    /// The connection of the sources with `no_local`, if they run on this node under a generated client ID.
    ///
    /// It is opened or closed as necessary. Actions ask too, so that none publishes on another connection first.
    pub(super) async fn no_local_session(&self) -> Result<Option<Arc<Session>>, String> {
        let mut slot = self.no_local.lock().await;
        let duty = self.no_local_duty();
        slot.take_if(|it| it.0 != duty);
        if slot.is_none()
            && let Duty::Subscribe(suffix) = &duty
        {
            self.failure.get().cloned().map_or(Ok(()), Err)?;
            let is_persistent = self.mqtt.is_persistent();
            let name = format!("{}:shared", self.identity.connector);
            let id = if is_persistent {
                self.mqtt.client_id(&name, Some(suffix))
            } else {
                self.mqtt.slot_id(&name, &self.identity, 0)
            };
            let sharing = Sharing {
                sources: self.identity.sources.clone(),
                takes_all: false,
                is_persistent,
            };
            let session = self.mqtt.open_session(&id, sharing, false).await?;
            *slot = Some((duty.clone(), Arc::new(session)));
        }
        Ok(slot.as_ref().map(|it| Arc::clone(&it.1)))
    }

    /// How many connections to publish on. No Local applies per connection, so with it only the subscribing one is used.
    pub(super) fn publishers(&self) -> usize {
        let inbox = self.first().inbox.borrow();
        if inbox.subscriptions().any(|it| it.no_local) {
            1
        } else {
            self.permanent.len() + self.on_demand.len()
        }
    }

    /// The connection with an `index` below [`Self::publishers`], which is opened if necessary.
    ///
    /// If that fails or is cancelled, the first connection takes its place until the slot is idle.
    /// A further attempt before then could reorder messages.
    pub(super) async fn publisher(&self, index: usize) -> Result<Arc<Session>, String> {
        let Some(on_demand) = index.checked_sub(self.permanent.len()) else {
            return Ok(Arc::clone(&self.permanent[index]));
        };
        let mut slot = self.on_demand[on_demand].lock().await;
        if let Some(open) = &mut *slot {
            open.used_at = Instant::now();
            return Ok(Arc::clone(&open.session));
        }
        self.failure.get().cloned().map_or(Ok(()), Err)?;
        let open = slot.insert(OnDemand {
            session: Arc::clone(&self.permanent[0]),
            used_at: Instant::now(),
        });
        let connector = &self.identity.connector;
        let id = self.mqtt.slot_id(connector, &self.identity, index);
        match self.mqtt.open_session(&id, Sharing::default(), false).await {
            Ok(session) => open.session = Arc::new(session),
            Err(reason) => {
                tracing::info!(code = "bridge_pool_reduced", %connector, %reason, "A bridge could not open a further connection, and uses its first");
            }
        }
        Ok(Arc::clone(&open.session))
    }

    /// Closes idle on-demand connections, and fails for good if any other connection has ended.
    pub(super) fn check(&self) -> Result<(), String> {
        self.failure.get().cloned().map_or(Ok(()), Err)?;
        let mut sessions = self.permanent.clone();
        let idle_max = self.mqtt.settings.keepalive.0 * IDLE_KEEP_ALIVES;
        for mut slot in self.on_demand.iter().filter_map(|it| it.try_lock().ok()) {
            slot.take_if(|it| it.used_at.elapsed() >= idle_max);
            sessions.extend(slot.as_ref().map(|it| Arc::clone(&it.session)));
        }
        if let Ok(mut slot) = self.no_local.try_lock() {
            slot.take_if(|it| it.0 != self.no_local_duty());
            sessions.extend(slot.as_ref().map(|it| Arc::clone(&it.1)));
        }
        let mut all = sessions.iter();
        let Some((reason, ended)) = all.find_map(|it| Some((it.check().err()?, it))) else {
            return Ok(());
        };
        // The reconnect may be too quick for the status to show that clients have waited.
        if self.failure.set(reason.clone()).is_ok() && ended.is_ended_locally() {
            let id = format!("mqtt:{}", self.identity.connector);
            tracing::warn!(code = "bridge_down", role = "connector", %id, %reason, "A connector, action or source is disconnected");
        }
        for session in sessions {
            session.expect_takeover();
        }
        Err(reason)
    }
}
