//! What clients may do: decided by the shard's snapshot, and by the control side where that can't.
//!
//! Everything is judged by the name that the broker gives it, so that no prefix and no rewriting
//! leads around a rule.

mod grounds;

use wire_message::{ClientId, TopicRef};
use wire_mqtt::{Connect, Publish, ReasonCode, Subscribe};

use crate::access::{Granted, Intent, Permission, Who};
use crate::clients::Clients;
use crate::connection::SessionKey;
use crate::control::{Asker, ControlOutput, Occasion, Wish};
use crate::denials::{Act, Hindrance};
use crate::engine::Engine;
use crate::hold::Wait;
use crate::key::ConnectionKey;
use crate::naming::{rewritten, split_prefix};
use crate::output::{Output, Outputs};
use crate::settings::RewriteAction;

pub(crate) use grounds::{Basis, Grounds};

/// What a packet's client may do of what the packet wants.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Rights {
    /// The control side is being asked.
    Asked,
    /// The client has to go for having tried.
    Forfeited,
    /// One for each wish, in order; empty: everything is allowed.
    Known(Vec<Result<(), ReasonCode>>),
}

impl Rights {
    const ALL: Self = Self::Known(Vec::new());

    /// Whether everything is known to be allowed.
    pub(crate) fn allows_all(&self) -> bool {
        matches!(self, Self::Known(verdicts) if verdicts.iter().all(Result::is_ok))
    }

    fn of(permissions: &[Permission]) -> Self {
        if permissions.contains(&Permission::Disconnect) {
            return Self::Forfeited;
        }
        let verdict = |permission: &Permission| match permission {
            Permission::Allow => Ok(()),
            Permission::Deny | Permission::Disconnect | Permission::Undecided => {
                Err(ReasonCode::NotAuthorized)
            }
        };
        Self::Known(permissions.iter().map(verdict).collect())
    }
}

/// A snapshot that has left something to the control side.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct AskedBy {
    accesses: u32,
    edition: u64,
    clearances: u32,
}

impl Clients {
    /// The snapshot that decides now.
    pub(crate) fn asks(&self) -> AskedBy {
        AskedBy {
            accesses: self.accesses,
            edition: self.access.edition(),
            clearances: self.clearances,
        }
    }

    /// Whether the answer counts to what a snapshot has asked about a client: no change since then is about it. If rules
    /// change faster than somebody answers, it would be asked for again and again.
    pub(crate) fn counts<'i>(
        &self,
        asked_by: AskedBy,
        who: &Who<'_>,
        mut intents: impl Iterator<Item = Intent<'i>>,
    ) -> bool {
        let keeps = |intent| self.access.keeps(asked_by.edition, who, &intent);
        asked_by == self.asks() || asked_by.clearances == self.clearances && intents.all(keeps)
    }

    /// Whether the snapshot lets a connected client do something, and whether a rule was about it.
    fn judge(&self, key: SessionKey, intent: &Intent<'_>) -> (Permission, bool) {
        let Some(session) = self.sessions.get(key) else {
            return (Permission::Deny, true);
        };
        let connection = session
            .connection
            .and_then(|connection| self.connections.get(connection));
        let Some(connection) = connection else {
            return (Permission::Deny, true);
        };
        let who = session.who(connection, &self.listeners);
        self.access.judge(&who, intent)
    }

    /// Whether the snapshot lets a connected client do something.
    pub(crate) fn permission(&self, key: SessionKey, intent: &Intent<'_>) -> Permission {
        self.judge(key, intent).0
    }

    /// The topic or filter that rules see, of the broker's name for it.
    pub(crate) fn visible<'t>(&self, key: SessionKey, named: &'t str) -> &'t str {
        let (_, topic) = split_prefix(named);
        let session = self.sessions.get(key);
        let mount = session.map_or("", |session| session.mount());
        self.settings.as_ruled(topic, mount).unwrap_or(topic)
    }
}

impl Engine {
    /// Whether a client may publish, and on what that rests.
    pub(crate) fn rights_to_publish(
        &mut self,
        key: ConnectionKey,
        session: SessionKey,
        publish: &Publish<'_>,
        named: TopicRef<'_>,
        out: &mut Outputs,
    ) -> (Rights, Grounds) {
        if !self.clients.restricted {
            return (Rights::ALL, Grounds::default());
        }
        let intent = Intent::Publish {
            topic: self.clients.visible(session, named.as_str()),
            qos: publish.qos,
            retain: publish.retain,
        };
        let (permission, is_matched) = self.clients.judge(session, &intent);
        let judged = [(intent, permission)];
        if self.watching.is_some() {
            self.note_rulings(key, |it| it.asker(session), &judged);
        }
        let rights = if permission == Permission::Allow {
            Rights::ALL
        } else {
            self.rights_of(key, session, &judged, out)
        };
        let unmatched = u64::from(!is_matched);
        let grounds = self
            .clients
            .grounds(key, session, &judged, &rights, unmatched);
        (rights, grounds)
    }

    /// Which of the subscriptions a client may make, and on what that rests.
    pub(crate) fn rights_to_subscribe(
        &mut self,
        key: ConnectionKey,
        session: SessionKey,
        subscribe: &Subscribe<'_>,
        out: &mut Outputs,
    ) -> (Rights, Grounds) {
        if !self.clients.restricted {
            return (Rights::ALL, Grounds::default());
        }
        let requests = subscribe.requests.iter();
        let named: Vec<_> = requests
            .map(|request| {
                let action = RewriteAction::Subscribe;
                let named = self.clients.name(session, request.filter, action);
                (named, request.qos)
            })
            .collect();
        let intents = named.iter().map(|(named, qos)| Intent::Subscribe {
            filter: self.clients.visible(session, named),
            qos: *qos,
        });
        let mut unmatched = 0;
        let judge = |intent| {
            let (permission, is_matched) = self.clients.judge(session, &intent);
            unmatched += u64::from(!is_matched);
            (intent, permission)
        };
        let judged: Vec<_> = intents.map(judge).collect();
        if self.watching.is_some() {
            self.note_rulings(key, |it| it.asker(session), &judged);
        }
        let rights = self.rights_of(key, session, &judged, out);
        let grounds = self
            .clients
            .grounds(key, session, &judged, &rights, unmatched);
        (rights, grounds)
    }

    /// Whether a client that wants to connect may publish its will.
    pub(crate) fn right_to_will(
        &mut self,
        key: ConnectionKey,
        connect: &Connect<'_>,
        client: &ClientId,
        granted: &Granted,
        out: &mut Outputs,
    ) -> Rights {
        let Some(will) = connect.will.as_ref().filter(|_| self.clients.restricted) else {
            return Rights::ALL;
        };
        let settings = self.clients.settings.clone();
        let names = (client.as_str(), connect.username.unwrap_or(""));
        let (_, topic) = split_prefix(will.topic.as_str());
        let mut topic = rewritten(&settings.rewrite, topic, RewriteAction::Publish, names);
        if settings.rules_see_mounts {
            let identity = self.identity(key, connect, (client, granted));
            topic.to_mut().insert_str(0, &identity.mount);
        }
        let intent = Intent::Publish {
            topic: &topic,
            qos: will.qos,
            retain: will.retain,
        };
        let Some(who) = self.clients.newcomer(key, connect, client, granted) else {
            return Rights::Forfeited;
        };
        let permission = self.clients.access.permit(&who, &intent);
        let asker = |clients: &Clients| clients.new_asker(key, connect, (client, granted));
        if self.watching.is_some() {
            self.note_rulings(key, asker, &[(intent, permission)]);
        }
        if permission == Permission::Allow {
            return Rights::ALL;
        }
        self.settle_rights(key, asker, &[(intent, permission)], Act::Will, out)
    }

    fn rights_of(
        &mut self,
        key: ConnectionKey,
        session: SessionKey,
        judged: &[(Intent<'_>, Permission)],
        out: &mut Outputs,
    ) -> Rights {
        let asker = |clients: &Clients| clients.asker(session);
        self.settle_rights(key, asker, judged, Act::Wish, out)
    }

    /// Puts together what the snapshot has decided and what the control side says about the rest, now or lately.
    fn settle_rights(
        &mut self,
        key: ConnectionKey,
        asker: impl Fn(&Clients) -> Option<Asker>,
        judged: &[(Intent<'_>, Permission)],
        act: fn(Wish) -> Act,
        out: &mut Outputs,
    ) -> Rights {
        if self.clients.decisions.has_earlier() {
            self.renew_decisions(key, &asker, judged);
        }
        let is_answered = self.is_answered(key, &asker, judged);
        let permissions = match self.permissions(key, judged, is_answered) {
            Some(Ok(permissions)) => permissions,
            Some(Err(wishes)) => return self.ask_for_rights(key, asker, wishes, out),
            None => return Rights::Forfeited,
        };
        for ((intent, _), permission) in judged.iter().zip(&permissions) {
            if *permission != Permission::Allow {
                let act = act(intent.to_wish());
                let clients = &mut self.clients;
                let why = (Hindrance::Access, ReasonCode::NotAuthorized);
                clients.tell_denial(&asker, act, why, out);
            }
        }
        Rights::of(&permissions)
    }

    /// Has answers from before the last change of rules hold on where that is not about them.
    fn renew_decisions(
        &mut self,
        key: ConnectionKey,
        asker: &impl Fn(&Clients) -> Option<Asker>,
        judged: &[(Intent<'_>, Permission)],
    ) {
        let clients = &mut self.clients;
        let Some(connection) = clients.connections.get(key) else {
            return;
        };
        let whose = (key, connection.peer);
        for (intent, _) in judged {
            if let Some(edition) = clients.decisions.earlier(whose, intent)
                && let Some(asker) = asker(clients)
                && clients.access.keeps(edition, &asker.who(), intent)
            {
                clients.decisions.renew(whose, intent);
            }
        }
    }

    /// Whether there is an answer to what the control side was asked about a packet, and it counts.
    fn is_answered(
        &self,
        key: ConnectionKey,
        asker: &impl Fn(&Clients) -> Option<Asker>,
        judged: &[(Intent<'_>, Permission)],
    ) -> bool {
        let connection = self.clients.connections.get(key);
        let hold = connection.and_then(|connection| connection.hold.as_ref());
        let Some(hold) = hold.filter(|hold| hold.authorized.is_some()) else {
            return false;
        };
        asker(&self.clients).is_some_and(|asker| {
            let intents = judged.iter().map(|(intent, _)| *intent);
            self.clients.counts(hold.asked_by, &asker.who(), intents)
        })
    }

    /// What holds for each of the wishes, or those that the control side has to be asked about; `None`: the connection is gone.
    fn permissions(
        &mut self,
        key: ConnectionKey,
        judged: &[(Intent<'_>, Permission)],
        is_answered: bool,
    ) -> Option<Result<Vec<Permission>, Vec<Wish>>> {
        let Clients {
            connections,
            decisions,
            now,
            ..
        } = &mut self.clients;
        let connection = connections.get_mut(key)?;
        let whose = (key, connection.peer);
        let mut permissions: Vec<_> = judged.iter().map(|(_, permission)| *permission).collect();
        let mut open = Vec::new();
        for ((intent, _), permission) in judged.iter().zip(&mut permissions) {
            if *permission == Permission::Undecided {
                match decisions.find(whose, intent, *now) {
                    Some(known) => *permission = known,
                    None => open.push((intent, permission)),
                }
            }
        }
        let answers = connection
            .hold
            .as_mut()
            .filter(|_| is_answered)
            .and_then(|hold| hold.authorized.take());
        // A snapshot that is gone may have asked about other wishes of the packet, and whoever answered it is gone, too.
        let answers = answers.filter(|answers| answers.verdicts.len() == open.len());
        let Some(answers) = answers else {
            let wishes: Vec<_> = open.iter().map(|(intent, _)| intent.to_wish()).collect();
            let is_settled = wishes.is_empty() || permissions.contains(&Permission::Disconnect);
            return Some(if is_settled {
                Ok(permissions)
            } else {
                Err(wishes)
            });
        };
        for ((intent, permission), verdict) in open.into_iter().zip(&answers.verdicts) {
            *permission = *verdict;
            decisions.note(whose, intent, *verdict, answers.until, *now);
        }
        // The packet may be held for something else and come again.
        connection.hold_mut().authorized = Some(answers);
        Some(Ok(permissions))
    }

    fn ask_for_rights(
        &mut self,
        key: ConnectionKey,
        asker: impl FnOnce(&Clients) -> Option<Asker>,
        wishes: Vec<Wish>,
        out: &mut Outputs,
    ) -> Rights {
        let Some(asker) = asker(&self.clients) else {
            return Rights::Forfeited;
        };
        self.hold(key, Wait::Authorized);
        let asked_by = self.clients.asks();
        if let Some(connection) = self.clients.connections.get_mut(key) {
            connection.hold_mut().asked_by = asked_by;
        }
        self.clients.counters.client_authorize += 1;
        let question = ControlOutput::Authorize {
            connection: key,
            asker,
            wishes,
            occasion: Occasion::Packet,
        };
        out.actions.push(Output::Control(Box::new(question)));
        Rights::Asked
    }
}
