//! Performance goals, absolute or relative to another broker or scenario of the same run.

use serde::{Deserialize, Serialize};

use super::figure::Figure;

/// A bound for one of Skein's figures.
#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Goal {
    pub(crate) figure: Figure,
    /// The broker whose goal it is, if not `skein`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) of: Option<String>,
    /// The reference broker; without a reference, the bound is absolute.
    pub(crate) to: Option<String>,
    /// The reference scenario, as an alternative to a reference broker.
    #[serde(default)]
    pub(crate) beside: Option<String>,
    pub(crate) at_least: Option<f64>,
    pub(crate) at_most: Option<f64>,
}

impl Goal {
    /// The broker whose goal it is.
    pub(crate) fn subject(&self) -> &str {
        self.of.as_deref().unwrap_or("skein")
    }

    /// Whether a figure, or its ratio to the other broker's, is within the bound.
    pub(crate) fn is_reached_by(&self, value: f64) -> bool {
        self.at_least.is_none_or(|bound| value >= bound)
            && self.at_most.is_none_or(|bound| value <= bound)
    }

    /// The bound in words.
    pub(crate) fn text(&self) -> String {
        let unit = |bound: f64| match self.to.as_ref().or(self.beside.as_ref()) {
            Some(to) => format!("{bound} times {to}"),
            None => self.figure.unit().format(bound),
        };
        let least = self
            .at_least
            .map(|bound| format!("at least {}", unit(bound)));
        let most = self.at_most.map(|bound| format!("at most {}", unit(bound)));
        let both = [least, most].into_iter().flatten();
        let bounds = both.collect::<Vec<_>>().join(", ");
        match &self.of {
            Some(broker) => format!("{broker}: {bounds}"),
            None => bounds,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bounds_are_inclusive_and_described() {
        let goal = Goal {
            figure: Figure::CpuPerDelivery,
            of: None,
            to: Some("mosquitto".to_owned()),
            beside: None,
            at_least: None,
            at_most: Some(0.6),
        };
        assert!(goal.is_reached_by(0.6) && !goal.is_reached_by(0.61));
        assert_eq!(goal.text(), "at most 0.6 times mosquitto");
        let goal = Goal {
            figure: Figure::BytesPerConnection,
            of: None,
            to: None,
            beside: None,
            at_least: None,
            at_most: Some(600.0),
        };
        assert_eq!(goal.text(), "at most 600 B");
        let goal = Goal {
            beside: Some("p2p-qos0".to_owned()),
            ..goal
        };
        assert_eq!(goal.text(), "at most 600 times p2p-qos0");
    }
}
