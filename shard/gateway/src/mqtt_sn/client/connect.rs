//! CONNECT: authentication, then the will dialog, then the MQTT connection.

use wire_mqtt::{Connect, Version};
use wire_mqtt_sn::{Packet, ReturnCode};

use super::{Client, State};
use crate::mqtt_sn::send;
use crate::mqtt_sn::topics::Topics;
use crate::mqtt_sn::will::{Dialog, Will};
use crate::upstream::{self, random_id};
use crate::{Context, Counter};

impl Client {
    /// Handles a CONNECT. It is authenticated before it opens a dialog or ends a connection.
    pub(super) fn admit(&mut self, request: Dialog, context: &mut Context<'_>) {
        let is_repeated = |dialog: &Dialog| !dialog.is_authenticated && dialog.id == request.id;
        if self.dialog.as_deref().is_some_and(is_repeated)
            || (self.state == State::Connecting && self.id == request.id)
        {
            return context.count(Counter::Duplicates);
        }
        if self.is_resumed_by(&request) || !(request.has_will || self.is_connected()) {
            return self.proceed(request, context);
        }
        let connect = Connect {
            keep_alive_s: request.keep_alive_s,
            clean_start: request.clean_session,
            ..Connect::new(Version::V5, &request.id)
        };
        if upstream::authenticate(&connect, context) {
            self.dialog = Some(Box::new(request));
        } else {
            context.report_refusal("invalid client ID");
            send(Packet::Connack(ReturnCode::NOT_SUPPORTED), context);
        }
    }

    /// Requests the will, or connects. The CONNECT is either authenticated, or has no effect until
    /// the broker accepts it.
    pub(super) fn proceed(&mut self, mut request: Dialog, context: &mut Context<'_>) {
        if request.has_will {
            request.is_authenticated = true;
            self.dialog = Some(Box::new(request));
            send(Packet::WillTopicRequest, context);
        } else {
            self.dialog = None;
            self.connect(request, context);
        }
    }

    /// Handles WILLTOPIC or WILLMSG.
    pub(super) fn continue_dialog(&mut self, packet: Packet<'_>, context: &mut Context<'_>) {
        let Some(mut dialog) = self.dialog.take_if(|dialog| dialog.is_authenticated) else {
            // The last packet of the dialog again: CONNACK was lost.
            if self.state == State::Active
                && self.dialog.is_none()
                && matches!(packet, Packet::WillMessage(_) | Packet::WillTopic(None))
            {
                send(Packet::Connack(ReturnCode::ACCEPTED), context);
            }
            return;
        };
        if dialog.advance(packet, context) {
            self.connect(*dialog, context);
        } else {
            self.dialog = Some(dialog);
        }
    }

    /// Whether `request` reuses the open MQTT connection: the same client id, and no clean session.
    fn is_resumed_by(&self, request: &Dialog) -> bool {
        !request.clean_session && self.is_connected_as(&request.id)
    }

    fn connect(&mut self, request: Dialog, context: &mut Context<'_>) {
        let keeps_connection = self.is_resumed_by(&request);
        let keeps_session = request.id == self.id && !request.clean_session;
        self.silence_max_s = request.keep_alive_s;
        if request.has_will || !keeps_session {
            (self.will, self.is_will_updated) = (request.will, true);
        }
        if self.settings.subs_resume {
            self.topics.set_all_unknown();
        }
        if keeps_connection {
            self.state = State::Active;
            self.uplink.forget_completed();
            self.downlink.pause();
            return send(Packet::Connack(ReturnCode::ACCEPTED), context);
        }
        self.end_session(0);
        if request.clean_session {
            self.topics = Topics::default();
        } else if !keeps_session {
            self.topics = Topics::with_random_offset(random_id(context));
        }
        (self.id, self.host, self.is_will_updated) = (request.id, Some(context.peer.ip()), false);
        let mut connect = Connect::new(Version::V5, &self.id);
        connect.clean_start = request.clean_session;
        connect.keep_alive_s = request.keep_alive_s;
        connect.will = self.will.as_deref().and_then(Will::as_mqtt);
        connect.properties.session_expiry_interval_s =
            (!request.clean_session).then_some(self.settings.session_expiry_interval_s);
        if self
            .upstream
            .connect(connect, self.delivery_bytes_max.unwrap_or(0), context)
        {
            self.state = State::Connecting;
        } else {
            self.upstream.disconnect(context);
            context.report_refusal("invalid client ID");
            send(Packet::Connack(ReturnCode::NOT_SUPPORTED), context);
        }
    }
}
