//! Workers in threads of this process.

use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};
use std::thread::JoinHandle;

use loadgen_plan::Audience;

use crate::mailbox::{Mail, MailboxSender};
use crate::message::{Command, Notice, Setup};
use crate::run_error::RunError;
use crate::worker_thread::{self, WorkerArguments};

/// The threads of this process.
pub(crate) struct Threads {
    addresses: Vec<MailboxSender>,
    handles: Vec<JoinHandle<()>>,
}

impl Threads {
    /// Starts the workers of `setup`; each reports to `notices` when it is ready. `audience` maps
    /// publishers to their expected subscribers.
    pub(crate) fn start(
        setup: &Setup,
        audience: &Arc<Audience>,
        notices: &Sender<(u16, Notice)>,
    ) -> Result<Self, RunError> {
        let machine = |error: shard_uring::ProbeError| RunError::Machine(error.to_string());
        let backend = setup.io.select(setup.threads).map_err(machine)?;
        shard_uring::raise_open_files().map_err(machine)?;
        let (startup, startups) = channel();
        let mut handles = Vec::new();
        let mut peer_senders = Vec::new();
        for index in setup.first..setup.first + setup.threads {
            let (peer_sender, peers) = channel();
            let arguments = WorkerArguments {
                setup: setup.clone(),
                audience: Arc::clone(audience),
                index,
                backend,
                notices: notices.clone(),
            };
            handles.push(worker_thread::spawn(arguments, startup.clone(), peers)?);
            peer_senders.push(peer_sender);
        }
        drop(startup);
        let mut addresses = Vec::new();
        for (index, address) in startups {
            addresses.push((index, address?));
        }
        addresses.sort_by_key(|(index, _)| *index);
        let addresses: Vec<MailboxSender> =
            addresses.into_iter().map(|(_, address)| address).collect();
        for peer_sender in peer_senders {
            // A worker that exited has already reported its error.
            _ = peer_sender.send(addresses.clone());
        }
        Ok(Self { addresses, handles })
    }

    pub(crate) fn broadcast(&self, command: &Command) {
        for address in &self.addresses {
            address.send(Mail::Command(command.clone()));
        }
    }

    pub(crate) fn join(self) {
        for handle in self.handles {
            // A panic has already been printed, and has failed the run elsewhere.
            _ = handle.join();
        }
    }
}
