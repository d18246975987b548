//! Parses Prometheus metrics, and computes rates and quantiles between two scrapes.

use std::collections::BTreeMap;

/// Sample values, keyed by metric name including labels.
#[derive(Debug, Default)]
pub(super) struct Scrape(BTreeMap<String, f64>);

impl Scrape {
    /// Reads the text format.
    pub(super) fn parse(text: &str) -> Self {
        let lines = text.lines().filter(|line| !line.starts_with('#'));
        let sample = |line: &str| {
            let (name, value) = line.rsplit_once(' ')?;
            Some((name.to_owned(), value.parse().ok()?))
        };
        Self(lines.filter_map(sample).collect())
    }

    /// The value of a series; 0 if it is missing.
    pub(super) fn value(&self, name: &str) -> f64 {
        self.0.get(name).copied().unwrap_or_default()
    }

    /// The sum of all series of a metric with labels.
    pub(super) fn sum(&self, name: &str) -> f64 {
        let start = format!("{name}{{");
        let all = self.0.range(start.clone()..);
        let all = all.take_while(|(name, _)| name.starts_with(&start));
        all.fold(0.0, |sum, (_, value)| sum + value)
    }

    /// How many shards there are.
    pub(super) fn shards(&self) -> usize {
        let up = self.0.range("skein_shard_up{".to_owned()..);
        up.take_while(|(name, _)| name.starts_with("skein_shard_up{"))
            .count()
    }

    /// The value of a label.
    pub(super) fn label(&self, family: &str, label: &str) -> Option<&str> {
        let name = self.0.keys().find(|name| name.starts_with(family))?;
        let (_, value) = name.split_once(&format!("{label}=\""))?;
        value.split('"').next()
    }
}

/// The change from the first scrape to the second.
#[derive(Clone, Copy)]
pub(super) struct Delta<'a>(pub(super) &'a Scrape, pub(super) &'a Scrape);

impl Delta<'_> {
    /// The increase of a counter.
    fn increase(self, name: &str) -> f64 {
        (self.1.value(name) - self.0.value(name)).max(0.0)
    }

    /// The increase of a counter per second.
    pub(super) fn rate(self, name: &str) -> f64 {
        let seconds = self.increase("skein_uptime_seconds");
        if seconds > 0.0 {
            self.increase(name) / seconds
        } else {
            0.0
        }
    }

    /// The upper bound of the histogram bucket that contains a quantile; `None` without
    /// observations. `labels` is empty or ends with a comma.
    pub(super) fn quantile(self, name: &str, labels: &str, fraction: f64) -> Option<f64> {
        let start = format!("{name}_bucket{{{labels}le=\"");
        let buckets = self.1.0.range(start.clone()..);
        let buckets = buckets.take_while(|(name, _)| name.starts_with(&start));
        let mut buckets: Vec<_> = buckets
            .filter_map(|(name, _)| {
                let bound = name.strip_prefix(&start)?.split('"').next()?;
                Some((bound.parse::<f64>().ok()?, self.increase(name)))
            })
            .collect();
        buckets.sort_by(|one, other| one.0.total_cmp(&other.0));
        let rank = buckets.last()?.1 * fraction;
        let bucket = buckets
            .iter()
            .find(|(_, count)| *count >= rank && *count > 0.0);
        bucket.map(|(bound, _)| *bound)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_and_quantiles_cover_the_time_between_scrapes() {
        let text = |uptime: f64, count: u64, [quick, slow]: [u64; 2]| {
            format!(
                "# TYPE a_total counter\na_total {count}\nskein_uptime_seconds {uptime}\nskein_info{{node=\"n\"}} 1\n\
                 skein_shard_up{{shard=\"0\"}} 1\nskein_shard_up{{shard=\"1\"}} 1\n\
                 h_bucket{{shard=\"0\",le=\"0.5\"}} {quick}\nh_bucket{{shard=\"0\",le=\"10\"}} {slow}\n\
                 h_bucket{{shard=\"0\",le=\"+Inf\"}} {slow}\n"
            )
        };
        let before = Scrape::parse(&text(10.0, 5, [100, 100]));
        let after = Scrape::parse(&text(12.0, 25, [103, 104]));
        let delta = Delta(&before, &after);
        assert!((delta.rate("a_total") - 10.0).abs() < 1e-9);
        assert_eq!(
            (after.shards(), after.label("skein_info", "node")),
            (2, Some("n"))
        );
        let quantile = |fraction| delta.quantile("h", "shard=\"0\",", fraction);
        assert_eq!((quantile(0.5), quantile(0.99)), (Some(0.5), Some(10.0)));
        assert_eq!(
            Delta(&after, &after).quantile("h", "shard=\"0\",", 0.5),
            None
        );
        assert!(Delta(&after, &after).rate("a_total").abs() < 1e-9);
    }
}
