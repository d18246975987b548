//! Accumulates the samples of a stage.

use std::collections::BTreeMap;
use std::time::Duration;

use loadgen_report::{Broker, Interval, Stage, Tally};
use wire_message::Instant;

use crate::message::Sampled;
use crate::monitor::Usage;

/// Results of the current stage so far.
pub(super) struct StageRecorder {
    start: Instant,
    begin: Instant,
    last: Instant,
    total: Tally,
    /// The last interval.
    tally: Tally,
    /// Latencies of messages that arrived after the stage in which they were due, by stage index.
    late: BTreeMap<u16, Tally>,
    intervals: Vec<Interval>,
    /// CPU time and run queue wait per worker.
    busy: BTreeMap<u16, (u64, u64)>,
    stalls: u64,
    broker: Option<BrokerUsage>,
}

/// The broker's resource usage during the stage.
struct BrokerUsage {
    first: Usage,
    last: Usage,
    resident_bytes_max: u64,
}

impl StageRecorder {
    /// Starts recording at `begin`, in a run that started at `start`. `usage` is the broker's
    /// baseline, if monitored.
    pub(super) fn new(start: Instant, begin: Instant, usage: Option<Usage>) -> Self {
        Self {
            start,
            begin,
            last: begin,
            total: Tally::default(),
            tally: Tally::default(),
            late: BTreeMap::new(),
            intervals: Vec::new(),
            busy: BTreeMap::new(),
            stalls: 0,
            broker: usage.map(|usage| BrokerUsage {
                first: usage,
                last: usage,
                resident_bytes_max: usage.resident_bytes,
            }),
        }
    }

    /// The end of the last interval.
    pub(super) fn last(&self) -> Instant {
        self.last
    }

    /// Ends an interval at `boundary` with the samples of all workers; returns the CPU time they used.
    pub(super) fn end_interval(
        &mut self,
        boundary: Instant,
        samples: Vec<Sampled>,
        usage: Usage,
    ) -> u64 {
        let mut cpu_ns = 0;
        self.tally = Tally::default();
        self.late.clear();
        let mut connected = 0;
        for sampled in samples {
            self.tally.add(&sampled.sample.tally);
            for (stage, late) in &sampled.sample.late {
                self.late.entry(*stage).or_default().add(late);
            }
            connected += sampled.sample.connected;
            self.stalls += sampled.sample.stalls;
            cpu_ns += sampled.cpu_ns;
            let busy = self.busy.entry(sampled.worker).or_default();
            *busy = (busy.0 + sampled.cpu_ns, busy.1 + sampled.waited_ns);
        }
        self.total.add(&self.tally);
        let at_s = self.last.since(self.start).as_secs_f64();
        let seconds = boundary.since(self.last).as_secs_f64();
        // The time series counts deliveries by arrival, whichever stage they were due in.
        let mut interval = if self.late.is_empty() {
            self.tally.to_interval(at_s, seconds, connected)
        } else {
            let mut arrived = self.tally.clone();
            self.late.values().for_each(|late| arrived.add(late));
            arrived.to_interval(at_s, seconds, connected)
        };
        if let Some(broker) = &mut self.broker {
            let cpu_ns = usage.cpu_ns.saturating_sub(broker.last.cpu_ns);
            interval.broker_cpu_s = Some(Duration::from_nanos(cpu_ns).as_secs_f64());
            interval.broker_resident_bytes = Some(usage.resident_bytes);
            broker.last = usage;
            broker.resident_bytes_max = broker.resident_bytes_max.max(usage.resident_bytes);
        }
        self.intervals.push(interval);
        self.last = boundary;
        cpu_ns
    }

    /// The last interval: its row and its tally.
    pub(super) fn last_interval(&self) -> (&Interval, &Tally) {
        let interval = self.intervals.last();
        (interval.expect("an interval has ended"), &self.tally)
    }

    /// Latencies from the last interval that belong to earlier stages.
    pub(super) fn last_late(&self) -> &BTreeMap<u16, Tally> {
        &self.late
    }

    /// Returns the stage report and the number of closed-loop stalls.
    pub(super) fn finish(self, stage: &loadgen_plan::Stage, pids: Vec<u32>) -> (Stage, u64) {
        let mut stage_report = Stage {
            name: stage.name.clone(),
            measured: stage.measured,
            start_s: self.begin.since(self.start).as_secs_f64(),
            seconds: self.last.since(self.begin).as_secs_f64(),
            intervals: self.intervals,
            ..Stage::default()
        };
        self.total.fill(&mut stage_report);
        let seconds = |nanoseconds| Duration::from_nanos(nanoseconds).as_secs_f64();
        let all = self.busy.values().map(|(cpu_ns, _)| cpu_ns).sum();
        let busiest = self.busy.values().max_by_key(|busy| busy.0 + busy.1);
        let (cpu_ns, waited_ns) = busiest.copied().unwrap_or_default();
        stage_report.generator.cpu_s = seconds(all);
        stage_report.generator.busiest_cpu_s = seconds(cpu_ns);
        stage_report.generator.busiest_waited_s = seconds(waited_ns);
        stage_report.broker = self.broker.map(|monitored| {
            let mut broker = monitored.report(pids);
            broker.set_cpu_per_message(&stage_report.messages);
            broker
        });
        (stage_report, self.stalls)
    }
}

impl BrokerUsage {
    fn report(&self, pids: Vec<u32>) -> Broker {
        let Self { first, last, .. } = self;
        let cpu_ns = last.cpu_ns.saturating_sub(first.cpu_ns);
        Broker {
            pids,
            cpu_s: Duration::from_nanos(cpu_ns).as_secs_f64(),
            cpu_us_per_message: None,
            voluntary_switches: last.voluntary_switches - first.voluntary_switches,
            involuntary_switches: last.involuntary_switches - first.involuntary_switches,
            resident_bytes_start: first.resident_bytes,
            resident_bytes_end: last.resident_bytes,
            resident_bytes_max: self.resident_bytes_max,
        }
    }
}
