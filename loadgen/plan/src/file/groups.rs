//! Groups of a scenario file.

use super::FileError;
use super::scale::{scaled, scaled_clients};
use super::schema::{self, Schedule as ScheduleName};
use crate::{
    Churn, Connect, Group, Load, Options, Publishing, Reading, Responding, Schedule, Subscription,
    Template, Will,
};

/// Default will payload size.
const WILL_BYTES: u16 = 64;

impl schema::Group {
    pub(super) fn build(&self, options: &Options, scale: f64) -> Result<Group, FileError> {
        let clients = if self.fixed {
            self.clients
        } else {
            scaled_clients(self.clients, scale)
        };
        let subscribe = self.subscribe.iter().map(|subscription| Subscription {
            filter: subscription.filter.clone(),
            qos: subscription.qos,
            retained: subscription.retained,
        });
        let publish = self.publish.as_ref();
        let publish = publish.map(|publish| self.publishing(publish, options, scale));
        let reading = match (self.read_bytes_per_s, self.acks_per_s) {
            (None, None) => Reading::Full,
            (Some(rate), None) => Reading::BytesPerSecond(rate),
            (None, Some(rate)) => Reading::MessagesPerSecond(rate),
            (Some(_), Some(_)) => {
                return Err(FileError::Group {
                    group: self.name.clone(),
                    rule: "`read_bytes_per_s` and `acks_per_s` exclude each other",
                });
            }
        };
        Ok(Group {
            name: self.name.clone(),
            clients,
            first: 0,
            tenant: self.tenant.clone(),
            connect: self.connect(options),
            subscribe: subscribe.collect(),
            publish: publish.transpose()?,
            reading,
            ack_delay: self.ack_delay.0,
            churn: self.churn.as_ref().map(|churn| Churn {
                per_s: self.rescaled(churn.rate, scale),
                abrupt: churn.abrupt,
                offline: churn.offline.0,
                moves: churn.moves,
            }),
            respond: self.respond.as_ref().map(|respond| Responding {
                qos: respond.qos,
                external: respond.external,
            }),
        })
    }

    /// A rate of this group, scaled unless the group is fixed.
    fn rescaled(&self, rate: f64, scale: f64) -> f64 {
        if self.fixed {
            return rate;
        }
        scaled(rate, scale)
    }

    fn connect(&self, options: &Options) -> Connect {
        let standard = options.connect();
        Connect {
            version: self.version.map_or(standard.version, |version| version.0),
            client_id: self.client_id.clone().unwrap_or_else(Template::client_id),
            username: self.username.clone().or(standard.username),
            password: self.password.clone().or(standard.password),
            credentials_file: self.credentials.clone().or(standard.credentials_file),
            credentials: Vec::new(),
            keep_alive_s: self.keep_alive_s.unwrap_or(standard.keep_alive_s),
            clean_start: self.clean_start.unwrap_or(standard.clean_start),
            session_expiry_s: self.session_expiry_s.or(standard.session_expiry_s),
            will: self.will.as_ref().map(|will| Will {
                topic: will.topic.clone(),
                qos: will.qos,
                retain: will.retain,
                bytes: will.bytes.unwrap_or(WILL_BYTES),
                delay_s: will.delay_s,
                birth: will.birth,
            }),
        }
    }

    fn publishing(
        &self,
        publish: &schema::Publish,
        options: &Options,
        scale: f64,
    ) -> Result<Publishing, FileError> {
        if publish.size.is_some() && publish.payload.is_some() {
            return Err(FileError::Group {
                group: self.name.clone(),
                rule: "`size` and `payload` exclude each other",
            });
        }
        let pairs = publish.user_properties.iter();
        let pairs = pairs.map(|(name, value)| (name.clone(), value.clone()));
        Ok(Publishing {
            topic: publish.topic.clone(),
            qos: publish.qos,
            retain: publish.retain,
            size: publish.size.clone().unwrap_or_else(|| options.size.clone()),
            payload: publish.payload.clone(),
            load: self.load(publish, scale)?,
            burst: publish.burst.unwrap_or(1),
            alias: publish.alias,
            user_properties: pairs.collect(),
            expiry_s: publish.expiry_s,
            limit: publish.limit,
            response: publish.response.clone(),
        })
    }

    fn load(&self, publish: &schema::Publish, scale: f64) -> Result<Load, FileError> {
        let invalid = |rule| {
            Err(FileError::Group {
                group: self.name.clone(),
                rule,
            })
        };
        let ramps = publish.schedule == ScheduleName::Ramp;
        if [publish.to_rate.is_some(), publish.over.is_some()] != [ramps; 2] {
            return invalid("`to_rate` and `over` belong to schedule = \"ramp\", which needs both");
        }
        let closed = match (publish.window, publish.unacknowledged) {
            (Some(_), Some(_)) => {
                return invalid("`window` and `unacknowledged` exclude each other");
            }
            (window, unacknowledged) => {
                let window = window.map(Load::Window);
                window.or(unacknowledged.map(Load::Unacknowledged))
            }
        };
        match (publish.rate, closed) {
            (Some(rate), None) => {
                let schedule = match (publish.schedule, publish.to_rate, publish.over) {
                    (ScheduleName::Ramp, Some(to_rate), Some(over)) => Schedule::Ramp {
                        to_per_s: self.rescaled(to_rate, scale),
                        over: over.0,
                    },
                    (ScheduleName::Poisson, ..) => Schedule::Poisson,
                    (ScheduleName::Constant | ScheduleName::Ramp, ..) => Schedule::Constant,
                };
                Ok(Load::Rate {
                    per_s: self.rescaled(rate, scale),
                    schedule,
                })
            }
            (None, Some(closed)) if publish.schedule == ScheduleName::Constant => Ok(closed),
            (None, Some(_)) => invalid("a `schedule` belongs to a `rate`, not to a `window`"),
            _ => invalid("`publish` needs either `rate` or `window`"),
        }
    }
}
