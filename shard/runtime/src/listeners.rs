//! The listeners of running shards, as the control side sees and changes them.

mod former;

use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use shard_engine::{ConnectionLimiter, ListenerId, ListenerSettings};

use crate::clock::Clock;
use crate::listening::{ListenAddress, Opened, Site, SocketSettings};
use crate::orders::{Known, Order, OrderOutlet};
use crate::quic::{QuicGroup, QuicOrder};
use crate::start_error::StartError;
use crate::transport::TransportSettings;
use crate::unix_socket::SocketFile;

use former::Former;

/// How long shards may take to follow an order; they look once in a turn.
const PATIENCE: Duration = Duration::from_secs(10);

/// When to look whether they have.
const LOOK: Duration = Duration::from_millis(1);

/// A listener as it is to be.
#[derive(Clone, Debug)]
pub struct ListenerPlan {
    /// What holds for its clients, and its name, by which it is known for as long as the process runs.
    pub limits: ListenerSettings,
    /// Where it listens; none: nowhere.
    pub socket: Option<SocketSettings>,
    /// What its clients speak below MQTT.
    pub transport: TransportSettings,
}

/// A listener that is open.
#[derive(Clone, Debug)]
pub struct BoundListener {
    /// Its name.
    pub name: Box<str>,
    /// Where it listens, with the port that it got.
    pub address: ListenAddress,
    /// What counts its connections.
    pub door: Arc<ConnectionLimiter>,
}

/// Why a change was refused.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ChangeError {
    /// A listener has no socket. Nothing has changed.
    #[error("listener {name}: {reason}")]
    Listen {
        /// Its name.
        name: Box<str>,
        /// Why.
        reason: StartError,
    },
    /// There were 65,536 listeners of different names. Nothing has changed.
    #[error("too many distinct listener names have been used; restart the broker")]
    Names,
    /// A shard does not answer; which listeners are open is not known.
    #[error("a shard is not responding")]
    Silent,
}

/// All listeners that the process has or had.
#[derive(Debug)]
pub struct Listeners {
    shards: Vec<OrderOutlet>,
    /// By [`ListenerId`].
    places: Vec<Place>,
    /// QUIC listeners that were closed or moved, as long as they have clients.
    former: Vec<Former>,
    /// Groups of QUIC sockets that there have been, which is the number of the next.
    groups: usize,
    clock: Clock,
}

#[derive(Debug)]
struct Place {
    name: Box<str>,
    door: Arc<ConnectionLimiter>,
    open: Option<Open>,
}

/// An open listener.
#[derive(Debug)]
struct Open {
    address: ListenAddress,
    socket: SocketSettings,
    /// Is there as long as somebody listens.
    file: Option<SocketFile>,
    /// If it is for QUIC.
    group: Option<QuicGroup>,
}

impl Place {
    fn new(limits: &ListenerSettings) -> Self {
        Self {
            name: limits.name.clone(),
            door: Arc::clone(&limits.limiter),
            open: None,
        }
    }

    /// Whether `socket` asks for what is open, whatever its options are.
    fn has(&self, socket: &SocketSettings) -> bool {
        let open = self.open.as_ref();
        open.is_some_and(|open| open.socket.address() == socket.address())
    }
}

impl Listeners {
    /// Those that the shards were started with.
    pub(crate) fn new(
        shards: Vec<OrderOutlet>,
        started: impl Iterator<Item = (ListenerSettings, SocketSettings, Opened)>,
        clock: Clock,
    ) -> Self {
        let place = |(limits, socket, opened): (ListenerSettings, _, Opened)| Place {
            open: Some(Open {
                address: opened.address,
                socket,
                file: opened.file,
                group: opened.group,
            }),
            ..Place::new(&limits)
        };
        let places: Vec<_> = started.map(place).collect();
        Self {
            shards,
            // Groups at the start have the numbers of their listeners.
            groups: places.len(),
            places,
            former: Vec::new(),
            clock,
        }
    }

    /// The open listeners.
    #[must_use]
    pub fn bound(&self) -> Vec<BoundListener> {
        let bound = |place: &Place| {
            Some(BoundListener {
                name: place.name.clone(),
                address: place.open.as_ref()?.address.clone(),
                door: Arc::clone(&place.door),
            })
        };
        self.places.iter().filter_map(bound).collect()
    }

    /// Has exactly the listeners of `plans` from now on, all or nothing. One that is open where its plan wants it
    /// stays open and follows the plan; others are opened, or closed. Connections stay, unless a listener that
    /// is closed does not keep its clients.
    ///
    /// The sockets of a QUIC listener stay open until its last client has gone; until then no other listener can
    /// have their address.
    ///
    /// Blocks until all shards have followed, a turn of theirs at the most.
    ///
    /// # Errors
    ///
    /// [`ChangeError`].
    pub fn change(&mut self, plans: Vec<ListenerPlan>) -> Result<(), ChangeError> {
        self.forget(|_| true)?;
        let known = self.places.len();
        let planned = self.number(plans);
        let opened = planned.and_then(|planned| Ok((self.open(&planned)?, planned)));
        let (mut opened, planned) = opened.inspect_err(|_| self.places.truncate(known))?;
        self.tell(&planned, &mut opened)?;
        let mut orders: Vec<_> = self.shards.iter().map(|_| Order::default()).collect();
        for (id, opened) in &mut opened {
            if opened.group.is_some() {
                continue;
            }
            let mut sockets = opened.sockets.drain(..).peekable();
            for (shard, order) in orders.iter_mut().enumerate() {
                let socket = sockets.next_if(|(owner, _)| *owner == shard);
                order.open.push((*id, socket.map(|(_, socket)| socket)));
            }
        }
        let closing = self.closing(&planned);
        for order in &mut orders {
            order.close.clone_from(&closing);
            order.quic = self.accepting(&opened, &closing);
        }
        // From here on the new sockets are in the shards' hands.
        let followed = self.order(orders);
        self.note(planned, opened, &closing);
        followed
    }

    /// Gives each plan its listener's number, a new one to those whose name is new. One that is not to be open and never
    /// was needs none.
    fn number(
        &mut self,
        plans: Vec<ListenerPlan>,
    ) -> Result<Vec<(ListenerId, ListenerPlan)>, ChangeError> {
        let mut numbered = Vec::new();
        for mut plan in plans {
            let same = |place: &Place| place.name == plan.limits.name;
            let number = match self.places.iter().position(same) {
                Some(number) => number,
                None if plan.socket.is_none() => continue,
                None => {
                    self.places.push(Place::new(&plan.limits));
                    self.places.len() - 1
                }
            };
            let id = u16::try_from(number).map_err(|_| ChangeError::Names)?;
            // Whoever is inside stays counted.
            plan.limits.limiter = Arc::clone(&self.places[number].door);
            numbered.push((ListenerId(id), plan));
        }
        Ok(numbered)
    }

    /// Opens what is not open where it is wanted.
    fn open(
        &mut self,
        planned: &[(ListenerId, ListenerPlan)],
    ) -> Result<Vec<(ListenerId, Opened)>, ChangeError> {
        let stays = |number: usize| {
            let plan = planned.iter().find(|(id, _)| usize::from(id.0) == number);
            let socket = plan.and_then(|(_, plan)| plan.socket.as_ref());
            socket.is_some_and(|socket| self.places[number].has(socket))
        };
        let places = self.places.iter().enumerate();
        let leaving = places.filter(|(number, _)| !stays(*number));
        let leaving = leaving.filter_map(|(_, place)| place.open.as_ref());
        let leaving: Vec<_> = leaving
            .filter(|open| open.group.is_none())
            .filter_map(|open| open.address.internet())
            .collect();
        let (mut opened, mut groups) = (Vec::new(), self.groups);
        for (id, plan) in planned {
            let refused = |reason| ChangeError::Listen {
                name: plan.limits.name.clone(),
                reason,
            };
            let Some(socket) = &plan.socket else { continue };
            if stays(usize::from(id.0)) {
                socket.permit(&plan.transport).map_err(refused)?;
            } else if let Some(former) = self.former(*id, socket) {
                socket.permit(&plan.transport).map_err(refused)?;
                opened.push((*id, former));
            } else {
                let site = Site {
                    id: *id,
                    shards: self.shards.len(),
                    transport: &Arc::new(plan.transport.clone()),
                    clock: self.clock,
                    group: groups,
                };
                let sockets = socket.open(&site, &leaving).map_err(refused)?;
                groups += usize::from(sockets.group.is_some());
                opened.push((*id, sockets));
            }
        }
        self.groups = groups;
        Ok(opened)
    }

    /// Lets all shards know the listeners before any of them accepts for one: a connection may go to any
    /// other shard at once.
    fn tell(
        &mut self,
        planned: &[(ListenerId, ListenerPlan)],
        opened: &mut [(ListenerId, Opened)],
    ) -> Result<(), ChangeError> {
        let mut known: Vec<_> = planned
            .iter()
            .map(|(id, plan)| Known {
                id: *id,
                limits: plan.limits.clone(),
                transport: Arc::new(plan.transport.clone()),
                socket: plan.socket.clone(),
            })
            .collect();
        known.sort_by_key(|known| known.id);
        let mut parts: Vec<_> = opened
            .iter_mut()
            .map(|(_, opened)| opened.parts.drain(..))
            .collect();
        let order = |_: &OrderOutlet| Order {
            known: known.clone(),
            quic: parts
                .iter_mut()
                .filter_map(|parts| Some(QuicOrder::Learn(Box::new(parts.next()?))))
                .collect(),
            ..Order::default()
        };
        let orders = self.shards.iter().map(order).collect();
        drop(parts);
        self.order(orders)
    }

    /// Open listeners that no plan wants open.
    fn closing(&self, planned: &[(ListenerId, ListenerPlan)]) -> Vec<ListenerId> {
        let is_wanted = |id: ListenerId| {
            let plan = planned.iter().find(|(planned, _)| *planned == id);
            plan.is_some_and(|(_, plan)| plan.socket.is_some())
        };
        let ids = (0..=u16::MAX).map(ListenerId);
        let open = ids
            .zip(&self.places)
            .filter(|(_, place)| place.open.is_some());
        open.map(|(id, _)| id)
            .filter(|id| !is_wanted(*id))
            .collect()
    }

    fn note(
        &mut self,
        planned: Vec<(ListenerId, ListenerPlan)>,
        opened: Vec<(ListenerId, Opened)>,
        closing: &[ListenerId],
    ) {
        for id in closing {
            self.leave(*id);
        }
        let mut opened = opened.into_iter().peekable();
        for (id, plan) in planned {
            let new = opened.next_if(|(opened, _)| *opened == id);
            if new.is_some() {
                self.leave(id);
            }
            let place = &mut self.places[usize::from(id.0)];
            let (address, file, group) = match (new, place.open.take()) {
                (Some((_, opened)), _) => (opened.address, opened.file, opened.group),
                (None, Some(open)) => (open.address, open.file, open.group),
                (None, None) => continue,
            };
            if let Some(group) = &group {
                self.former
                    .retain(|former| former.group.number != group.number);
            }
            place.open = plan.socket.map(|socket| Open {
                address,
                socket,
                file,
                group,
            });
        }
    }

    /// Has each shard follow its order, and waits until all have.
    fn order(&mut self, orders: Vec<Order>) -> Result<(), ChangeError> {
        let mut all_sent = true;
        for (shard, order) in self.shards.iter_mut().zip(orders) {
            all_sent &= shard.send(Box::new(order));
        }
        let begun = Instant::now();
        while !self.shards.iter().all(OrderOutlet::is_done) {
            if begun.elapsed() > PATIENCE {
                return Err(ChangeError::Silent);
            }
            thread::sleep(LOOK);
        }
        if all_sent {
            Ok(())
        } else {
            Err(ChangeError::Silent)
        }
    }
}
