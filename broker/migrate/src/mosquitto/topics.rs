//! The `topic` lines of a bridge, and which of them forwards a message that several match.

/// The way that a message crosses a bridge, seen from the local broker.
#[derive(Clone, Copy)]
pub(super) enum Direction {
    In,
    Out,
}

/// A line `topic pattern [direction [qos [local-prefix remote-prefix]]]`.
pub(super) struct Topic {
    pattern: String,
    pub(super) is_in: bool,
    pub(super) is_out: bool,
    pub(super) qos: u8,
    pub(super) local: String,
    pub(super) remote: String,
}

impl Topic {
    pub(super) fn parse(line: &str) -> Option<Self> {
        let mut words = line.split_whitespace().enumerate();
        let words = words
            .by_ref()
            .take_while(|(at, word)| *at == 0 || !word.starts_with('#'));
        let mut words = words.map(|(_, word)| if word == "\"\"" { "" } else { word });
        let pattern = words.next()?.to_owned();
        let (is_in, is_out) = match words.next().unwrap_or("out").to_lowercase().as_str() {
            "in" => (true, false),
            "out" => (false, true),
            "both" => (true, true),
            _ => return None,
        };
        let qos = words
            .next()
            .unwrap_or("0")
            .parse()
            .ok()
            .filter(|qos| *qos <= 2)?;
        let [local, remote] = [(); 2].map(|()| words.next().unwrap_or_default().to_owned());
        // They become parts of SQL statements.
        let is_plain = [&pattern, &local, &remote]
            .iter()
            .all(|it| !it.contains(['"', '\'']));
        is_plain.then_some(Self {
            pattern,
            is_in,
            is_out,
            qos,
            local,
            remote,
        })
    }

    /// The filter that selects messages at their origin.
    pub(super) fn filter(&self, direction: Direction) -> String {
        let prefix = match direction {
            Direction::In => &self.remote,
            Direction::Out => &self.local,
        };
        format!("{prefix}{}", self.pattern)
    }

    fn has(&self, direction: Direction) -> bool {
        match direction {
            Direction::In => self.is_in,
            Direction::Out => self.is_out,
        }
    }
}

/// The filters of the lines that take messages away from the line at `index`.
///
/// Mosquitto forwards a message once, and maps its topic by the first matching line that has a prefix.
pub(super) fn preferred(lines: &[&Topic], index: usize, direction: Direction) -> Vec<String> {
    let rank = |at: usize| {
        (
            lines[at].local.is_empty() && lines[at].remote.is_empty(),
            at,
        )
    };
    let own = lines[index].filter(direction);
    (0..lines.len())
        .filter(|at| lines[*at].has(direction) && rank(*at) < rank(index))
        .map(|at| lines[at].filter(direction))
        .filter(|filter| may_overlap(filter, &own))
        .collect()
}

/// Whether a topic may match both filters.
fn may_overlap(one: &str, other: &str) -> bool {
    let (mut one, mut other) = (one.split('/'), other.split('/'));
    loop {
        match (one.next(), other.next()) {
            (Some("#"), _) | (_, Some("#")) | (None, None) => return true,
            (Some(left), Some(right)) if left == right || left == "+" || right == "+" => {}
            _ => return false,
        }
    }
}
