//! A round: a broker with several lives on one data folder, and the audit of all of them.

use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant, SystemTime};

use crate::audit::{Violation, Wrong, audit, missing, tell};
use crate::broker::{Broker, Launch};
use crate::cast::cast;
use crate::chance::Chance;
use crate::history::Event;
use crate::log::Log;
use crate::look::Look;
use crate::part::{Mode, Part};
use crate::power::{Cut, Ledger, cut};
use crate::stage::{QUIET, Stage};
use crate::target::{self, Target};
use crate::{Durability, Ending, Outcome, Settings, recording};

/// What publishers may need to finish what they began.
const FINISH_WITHIN: Duration = Duration::from_secs(40);

/// As long as something comes, a round goes on; but not for ever.
const DRAIN_WITHIN: Duration = Duration::from_mins(2);

/// What may pass on a loaded machine until something is written that was acknowledged before.
const WRITING_TAKES: Duration = Duration::from_millis(300);

/// What a sync may take there.
const SYNCING_TAKES: Duration = Duration::from_secs(3);

/// What is missing and does not come for so long is lost: longer than wills and delays take.
const LOST_AFTER: Duration = Duration::from_secs(6);

struct Round<'a> {
    settings: &'a Settings,
    chance: Chance,
    launch: Launch,
    stage: Stage,
    lives: usize,
    lost: Cut,
    /// Since when the log was not synced when the power failed last; by the clock of the history.
    unsynced_since: Option<Duration>,
    /// Whether it was being synced then.
    was_syncing: bool,
    looks: usize,
    /// The server behind the bridge, if there is one, and the seed that its payloads carry.
    target: Option<(Target, u64)>,
}

/// Plays the round of `seed`.
///
/// # Errors
///
/// What kept the round from being judged, such as a broker that does not start.
pub fn play(settings: &Settings, seed: u64) -> Result<Outcome, String> {
    let began = Instant::now();
    let folder = tempfile::Builder::new().prefix("skein-crash-").tempdir();
    let folder = folder.map_err(|error| format!("make a folder: {error}"))?;
    let mut round = Round::new(settings, seed, folder.path().to_owned());
    if settings.has_bridge {
        let target =
            Target::start().map_err(|error| format!("start the bridge's target: {error}"))?;
        round.launch.more = target.config();
        round.target = Some((target, seed));
    }
    let played = round.play();
    let history = &round.stage.log.history;
    let violations = played
        .as_ref()
        .map(|()| [audit(history), round.bridge_violations()].concat());
    let violations = violations.unwrap_or_default();
    let mut told = violations.len();
    let log = fs::read_to_string(round.launch.log()).unwrap_or_default();
    let alarms: Vec<_> = log.lines().filter(|line| is_alarm(line)).collect();
    told += alarms.len();
    let mut report = tell(history, &violations);
    for alarm in &alarms {
        report += "  in the broker's log: ";
        report += alarm;
        report += "\n";
    }
    if played.is_err() || told > 0 && !settings.is_control() {
        // What is needed to find out why stays behind.
        let kept = folder.keep();
        report += "  log and data are kept in ";
        report += &kept.to_string_lossy();
        fs::write(kept.join("history"), history.whole()).map_err(|error| error.to_string())?;
    }
    played.map_err(|error| format!("seed {seed}: {error}\n{report}"))?;
    Ok(Outcome {
        violations: told,
        report,
        summary: round.summary(seed, began.elapsed()),
        log_bytes_lost: round.lost.log_bytes,
    })
}

fn is_alarm(line: &str) -> bool {
    line.contains("ERROR") || line.contains("panicked")
}

impl<'a> Round<'a> {
    fn new(settings: &'a Settings, seed: u64, folder: PathBuf) -> Self {
        let mut chance = Chance::new(seed);
        let lives = usize::try_from(chance.within(2, 4)).unwrap_or(2);
        let mut log = Log::new(seed);
        let clients = cast(lives, &mut chance, &mut log);
        let recorded = settings.ending == Ending::PowerLoss;
        let launch = Launch {
            binary: settings.binary.clone(),
            recording: recorded.then(|| folder.join("recording")),
            folder,
            shards: 1,
            durability: settings.durability,
            more: String::new(),
        };
        let stage = Stage {
            log,
            clients,
            chance: chance.fork(),
            addresses: Vec::new(),
            mode: Mode::Pause,
            life: 0,
        };
        Self {
            settings,
            chance,
            launch,
            stage,
            lives,
            lost: Cut::default(),
            unsynced_since: None,
            was_syncing: false,
            looks: 0,
            target: None,
        }
    }

    fn play(&mut self) -> Result<(), String> {
        let changes = self.chance.once_in(2);
        self.launch.shards = *self.chance.pick(&[1, 2, 3]);
        let mut running = None;
        for life in 0..self.lives {
            if changes {
                self.launch.shards = *self.chance.pick(&[1, 2, 3]);
            }
            let (mut broker, ledger) = match running.take() {
                Some(running) => running,
                None => self.start(life)?,
            };
            self.begin(life, &broker);
            if life > 0 {
                self.look(&mut broker)?;
            }
            self.load(&mut broker)?;
            if life + 1 == self.lives {
                self.finish(&mut broker)?;
                broker.ask_to_stop()?;
                return broker.stopped();
            }
            if self.settings.ending == Ending::Never {
                self.stage.hang_up();
                running = Some((broker, ledger));
            } else {
                self.end(broker, &ledger)?;
            }
        }
        Ok(())
    }

    /// Starts the broker, with what was on its disk then.
    fn start(&mut self, life: usize) -> Result<(Broker, Ledger), String> {
        if life > 0 && self.chance.once_in(3) {
            self.die_while_starting()?;
        }
        let ledger = self.ledger()?;
        Ok((self.launch.start()?, ledger))
    }

    fn begin(&mut self, life: usize, broker: &Broker) {
        self.stage.addresses = vec![broker.address];
        self.stage.life = life;
        if let Some((target, _)) = &self.target {
            // An outage, a backlog that drains, another outage.
            target.set_up(life % 2 == 1);
        }
        let shards = self.launch.shards;
        self.stage.log.note(Event::Started { shards });
    }

    /// Publishers publish and subscribers come and go, for a time that chance chooses.
    fn load(&mut self, broker: &mut Broker) -> Result<(), String> {
        for (_, part) in &mut self.stage.clients {
            if let Part::Publisher(publisher) = part {
                publisher.left = self.chance.within(50, 600);
            }
        }
        // Mostly in the thick of it, sometimes while the first subscribe.
        let longest = if self.chance.once_in(4) { 150 } else { 1500 };
        let time = Duration::from_millis(self.chance.within(10, longest));
        self.stage.mode = Mode::Load;
        self.go_on(broker, time, |_| false).map(|_| ())
    }

    /// Lets the clients go on until `condition` holds, at most for `limit`; whether it held.
    fn go_on(
        &mut self,
        broker: &mut Broker,
        limit: Duration,
        mut condition: impl FnMut(&mut Stage) -> bool,
    ) -> Result<bool, String> {
        let mut ended = false;
        let held = self.stage.until(limit, |stage| {
            ended = broker.has_ended();
            ended || condition(stage)
        });
        if ended {
            let log = fs::read_to_string(self.launch.log()).unwrap_or_default();
            return Err(format!("the broker ended by itself:\n{log}"));
        }
        Ok(held)
    }

    /// Ends the broker's life as the settings say.
    fn end(&mut self, mut broker: Broker, ledger: &Ledger) -> Result<(), String> {
        // Now and then in peace, which must lose nothing either.
        let peaceful = self.settings.ending != Ending::Wiped && self.chance.once_in(6);
        // The store syncs while it preallocates its logs. That holds up writes for as long as the disk takes.
        let (stage, settings) = (&mut self.stage, self.settings);
        let waits = settings.ending == Ending::Kill && settings.durability != Durability::Strict;
        let mut has_caught_up = broker.unblocked_for(WRITING_TAKES);
        if waits && !stage.until(FINISH_WITHIN, |_| has_caught_up()) {
            return Err("the store never catches up".to_owned());
        }
        let now = self.stage.log.now();
        if peaceful {
            broker.ask_to_stop()?;
        } else {
            broker.kill()?;
            self.after_kill(ledger)?;
        }
        // When a connection ends is noted as it happens, while the broker stops.
        if !self.stage.broker_ended() {
            return Err("connections outlive the broker".to_owned());
        }
        if let Some(since) = self.forgotten_since(now).filter(|_| !peaceful) {
            self.stage.log.note(Event::Forgotten { since });
            // Or they would take a new message under such an id for one that they have.
            for (device, _) in &mut self.stage.clients {
                device.forget_unreleased();
            }
        }
        if peaceful { broker.stopped() } else { Ok(()) }
    }

    /// From when on acknowledgements need not survive an end `now`; `None` if all must. A control is judged as if all
    /// had to.
    fn forgotten_since(&self, now: Duration) -> Option<Duration> {
        if self.settings.is_control() {
            return None;
        }
        let interval = self.settings.durability.sync_interval()?;
        let unwritten = now.saturating_sub(WRITING_TAKES);
        match self.settings.ending {
            // The kernel has what was written, synced or not.
            Ending::Kill => Some(unwritten),
            // What a sync has covered must be there, and syncs must come when they are due.
            Ending::PowerLoss => {
                let unsynced = self.unsynced_since.unwrap_or(now);
                let unsynced = unsynced.saturating_sub(WRITING_TAKES).min(unwritten);
                let late = if self.was_syncing {
                    SYNCING_TAKES
                } else {
                    WRITING_TAKES
                };
                Some(unsynced.max(now.saturating_sub(interval + late)))
            }
            Ending::Never | Ending::Wiped => None,
        }
    }

    /// Ends the broker at some time of its start, when nobody has asked it for anything.
    fn die_while_starting(&mut self) -> Result<(), String> {
        let ledger = self.ledger()?;
        let mut broker = self.launch.spawn()?;
        let time = Duration::from_millis(self.chance.within(0, 300));
        self.stage.until(time, |_| false);
        broker.kill()?;
        self.stage.log.note(Event::Killed);
        self.after_kill(&ledger)
    }

    fn ledger(&self) -> Result<Ledger, String> {
        Ledger::of(&self.launch.data()).map_err(|error| format!("list the data: {error}"))
    }

    fn after_kill(&mut self, ledger: &Ledger) -> Result<(), String> {
        match self.settings.ending {
            Ending::Kill | Ending::Never => Ok(()),
            Ending::PowerLoss => {
                let path = self.launch.folder.join("recording");
                let text = fs::read_to_string(path).map_err(|error| error.to_string())?;
                let mut ledger = ledger.clone();
                ledger.follow(&recording::lines(&text))?;
                ledger.look();
                let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
                let now = now.map_err(|error| error.to_string())?;
                let unsynced = ledger.log_unsynced_since();
                self.unsynced_since =
                    unsynced.map(|since| (self.stage.log.now() + since).saturating_sub(now));
                self.was_syncing = ledger.is_log_syncing();
                let lost = cut(&ledger, &mut self.chance)?;
                self.lost.log_bytes += lost.log_bytes;
                self.lost.bytes += lost.bytes;
                self.lost.names += lost.names;
                Ok(())
            }
            // A broker that is killed while it starts may not have made its folder.
            Ending::Wiped if !self.launch.data().exists() => Ok(()),
            Ending::Wiped => {
                fs::remove_dir_all(self.launch.data()).map_err(|error| format!("wipe: {error}"))
            }
        }
    }

    /// Everybody comes to an end and takes what there is.
    fn finish(&mut self, broker: &mut Broker) -> Result<(), String> {
        self.stage.mode = Mode::Finish;
        if !self.go_on(broker, FINISH_WITHIN, |stage| stage.unfinished() == 0)? {
            let left = self.stage.unfinished();
            return Err(format!(
                "{left} messages of publishers are never acknowledged"
            ));
        }
        self.stage.mode = Mode::Drain;
        self.go_on(broker, DRAIN_WITHIN, |stage| {
            let quiet = stage.log.quiet();
            quiet > LOST_AFTER || quiet > QUIET && missing(&stage.log.history).is_empty()
        })?;
        self.stage.mode = Mode::Pause;
        if let Some((target, _)) = &self.target {
            target.set_up(true);
        }
        let until = Instant::now() + FINISH_WITHIN;
        while Instant::now() < until
            && self
                .bridge_violations()
                .iter()
                .any(|it| it.wrong == Wrong::Lost)
        {
            self.go_on(broker, QUIET, |_| false)?;
        }
        self.look(broker)
    }

    fn bridge_violations(&self) -> Vec<Violation> {
        let history = &self.stage.log.history;
        self.target
            .as_ref()
            .map_or_else(Vec::new, |(server, seed)| {
                target::audit(history, &server.arrivals(*seed))
            })
    }

    /// New clients look at all retained messages, while nobody else does anything.
    fn look(&mut self, broker: &mut Broker) -> Result<(), String> {
        self.looks += 1;
        let look = Look::begin(self.looks, "r/#", &mut self.stage);
        let seen = self.go_on(broker, FINISH_WITHIN, |stage| look.is_over(stage))?;
        if !seen {
            return Err("a new client can't connect or subscribe".to_owned());
        }
        look.end(&mut self.stage);
        Ok(())
    }

    fn summary(&self, seed: u64, took: Duration) -> String {
        let events = &self.stage.log.history.events;
        let count = |of: fn(&Event) -> bool| events.iter().filter(|(_, event)| of(event)).count();
        let mut shards = Vec::new();
        for (_, event) in events {
            if let Event::Started { shards: one } = event {
                shards.push(*one);
            }
        }
        format!(
            "seed {seed}: shards {:?}, {} messages acknowledged, {} delivered, {} connections, \
             {} bytes and {} names lost, {} of the log's, {:.1} s",
            shards,
            count(|event| matches!(event, Event::Taken(_))),
            count(|event| matches!(event, Event::Delivered(..))),
            count(|event| matches!(event, Event::Connected { .. })),
            self.lost.bytes,
            self.lost.names,
            self.lost.log_bytes,
            took.as_secs_f64()
        )
    }
}
