//! The HTTP server behind a bridge, and the audit of what reached it.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use crate::audit::{Violation, ViolationKind};
use crate::history::{Event, History, Kind, MessageId};
use crate::payload;

/// Time for one request, so that a backlog is still draining when the broker is killed.
const SERVICE_TIME: Duration = Duration::from_millis(2);

/// The payloads that it has confirmed, in their order. While it is down it answers 503.
#[derive(Debug, Default)]
struct State {
    is_up: AtomicBool,
    arrivals: Mutex<Vec<Vec<u8>>>,
}

/// A server on loopback. Its threads end with the process.
#[derive(Debug)]
pub(crate) struct Target {
    port: u16,
    state: Arc<State>,
}

impl Target {
    pub(crate) fn start() -> io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let (port, state) = (listener.local_addr()?.port(), Arc::<State>::default());
        let shared = Arc::clone(&state);
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let state = Arc::clone(&shared);
                thread::spawn(move || serve(&stream, &state));
            }
        });
        Ok(Self { port, state })
    }

    /// The configuration that sends every message of `t/+` here.
    pub(crate) fn config(&self) -> String {
        format!(
            r#"connectors.http.target {{ url = "http://127.0.0.1:{}", resource_opts.health_check_interval = 200ms }}
actions.http.target {{ connector = target, parameters.body = "${{payload}}", resource_opts.health_check_interval = 200ms }}
rule_engine.rules.all {{ sql = "SELECT payload FROM \"t/+\"", actions = ["http:target"] }}
"#,
            self.port
        )
    }

    pub(crate) fn set_available(&self, is_up: bool) {
        self.state.is_up.store(is_up, Ordering::Relaxed);
    }

    /// The received messages; `None` for a corrupt payload.
    pub(crate) fn arrivals(&self, seed: u64) -> Vec<Option<MessageId>> {
        let arrivals = self
            .state
            .arrivals
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        arrivals
            .iter()
            .map(|bytes| payload::decode(seed, bytes))
            .collect()
    }
}

fn serve(mut stream: &TcpStream, state: &State) -> io::Result<()> {
    let mut reader = BufReader::new(stream);
    let (mut line, mut length) = (String::new(), 0);
    while reader.read_line(&mut line)? > 0 {
        if let Some(value) = line.to_ascii_lowercase().strip_prefix("content-length:") {
            length = value.trim().parse().map_err(io::Error::other)?;
        } else if line == "\r\n" {
            let mut body = vec![0; length];
            reader.read_exact(&mut body)?;
            let is_up = state.is_up.load(Ordering::Relaxed);
            if is_up {
                state
                    .arrivals
                    .lock()
                    .unwrap_or_else(PoisonError::into_inner)
                    .push(body);
                thread::sleep(SERVICE_TIME);
            }
            let status = if is_up {
                "200 OK"
            } else {
                "503 Service Unavailable"
            };
            stream
                .write_all(format!("HTTP/1.1 {status}\r\ncontent-length: 0\r\n\r\n").as_bytes())?;
        }
        line.clear();
    }
    Ok(())
}

/// Checks that every acknowledged message on `t/+` arrived, in order per publisher. Duplicates are allowed.
pub(crate) fn audit(history: &History, arrivals: &[Option<MessageId>]) -> Vec<Violation> {
    let acknowledged = history.events.iter().filter_map(|(_, event)| {
        if let Event::Acknowledged(id) = event {
            Some(*id)
        } else {
            None
        }
    });
    let mut required: BTreeMap<_, _> = acknowledged
        .filter_map(|id| Some((id, history.message(id)?)))
        .collect();
    required.retain(|_, message| {
        message.topic.starts_with("t/") && matches!(message.kind, Kind::Plain | Kind::Expiring(_))
    });
    let (mut found, mut seen, mut last) = (Vec::new(), BTreeSet::new(), BTreeMap::new());
    for arrival in arrivals {
        let Some(id) = *arrival else {
            found.push(Violation {
                kind: ViolationKind::Corrupt,
                client: crate::history::ClientId(0),
                message: None,
            });
            continue;
        };
        if let Some(message) = required.get(&id).filter(|_| seen.insert(id))
            && let Some(after) = last
                .insert(message.publisher, id)
                .filter(|after| *after > id)
        {
            found.push(Violation {
                kind: ViolationKind::Misordered { after },
                client: message.publisher,
                message: Some(id),
            });
        }
    }
    let missing = required.iter().filter(|(id, _)| !seen.contains(*id));
    found.extend(missing.map(|(id, message)| Violation {
        kind: ViolationKind::Lost,
        client: message.publisher,
        message: Some(*id),
    }));
    found
}

#[cfg(test)]
mod tests {
    use wire_message::Qos;

    use super::*;
    use crate::history::{ClientId, Message};

    #[test]
    fn loss_reordering_and_corruption_are_detected_and_duplicates_allowed() {
        let mut history = History::default();
        let [first, second] = [(); 2].map(|()| {
            let id = history.add_message(Message {
                publisher: ClientId(0),
                topic: "t/1".into(),
                qos: Qos::AtLeastOnce,
                kind: Kind::Plain,
            });
            history
                .events
                .push((Duration::ZERO, Event::Acknowledged(id)));
            id
        });
        let kinds = |arrivals: &[Option<MessageId>]| {
            audit(&history, arrivals)
                .into_iter()
                .map(|found| found.kind)
                .collect::<Vec<_>>()
        };
        assert_eq!(kinds(&[first, second, first].map(Some)), []);
        assert_eq!(
            kinds(&[second, first].map(Some)),
            [ViolationKind::Misordered { after: second }]
        );
        assert_eq!(
            kinds(&[Some(first), None]),
            [ViolationKind::Corrupt, ViolationKind::Lost]
        );
    }
}
