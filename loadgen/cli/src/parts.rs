//! Connects the generators that share a scenario.

use loadgen_engine::{Part, RemoteParts};
use loadgen_plan::Plan;

use crate::command_line::SharedOptions;
use crate::progress::Progress;
use crate::{output, run};

/// Returns the other parts once they have joined, if this generator coordinates and reports.
/// Otherwise it works for the coordinator, and returns `None` when that has finished.
pub(crate) fn join(plan: &Plan, options: SharedOptions<'_>) -> anyhow::Result<Option<RemoteParts>> {
    let of = options.generator;
    let part = of
        .part
        .zip(of.coordinator.clone())
        .map(|((index, count), coordinator)| Part {
            index,
            count,
            coordinator,
            join_timeout: of.join_timeout,
        });
    let Some(part) = part else {
        output::prepare(options.output)?;
        return Ok(Some(RemoteParts::default()));
    };
    let (progress, execution) = (Progress::new(options.output.quiet), run::execution(options));
    let (index, address) = (part.index, &part.coordinator);
    if index > 0 {
        progress.note(&format!(
            "part {index}: joining {address}, which writes the report"
        ));
        loadgen_engine::serve_coordinator(&part, plan, &execution)?;
        return Ok(None);
    }
    output::prepare(options.output)?;
    progress.note(&format!("part 0: waiting for the other parts at {address}"));
    Ok(Some(RemoteParts::accept(&part, plan, &execution)?))
}
