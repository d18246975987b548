//! Downsampling that preserves extremes.

/// Reduces `points`, sorted by x, to about `points_max`. Keeps the minimum, the maximum and one gap
/// of each bucket.
pub(super) fn downsample(points: &[(f64, f64)], points_max: usize) -> Vec<(f64, f64)> {
    if points.len() <= points_max {
        return points.to_vec();
    }
    let bucket = points.len().div_ceil((points_max / 2).max(1));
    let mut samples = Vec::with_capacity(points_max + 2);
    for points in points.chunks(bucket) {
        let gap = points.iter().find(|point| point.1.is_nan());
        let real = || points.iter().filter(|point| !point.1.is_nan());
        let low = real().min_by(|a, b| a.1.total_cmp(&b.1));
        let high = real().max_by(|a, b| a.1.total_cmp(&b.1));
        let mut chosen = [gap, low, high]
            .into_iter()
            .flatten()
            .copied()
            .collect::<Vec<_>>();
        chosen.sort_by(|a, b| a.0.total_cmp(&b.0));
        chosen.dedup_by(|a, b| a.0.total_cmp(&b.0).is_eq() && a.1.total_cmp(&b.1).is_eq());
        samples.extend(chosen);
    }
    samples
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_line_is_kept_whole() {
        let points = [(0.0, 1.0), (1.0, 2.0)];
        assert_eq!(downsample(&points, 2), points);
    }

    #[test]
    fn the_single_peak_and_the_single_dip_of_a_long_line_survive() {
        let mut points = (0..10_000_u32)
            .map(|x| (f64::from(x), 5.0))
            .collect::<Vec<_>>();
        (points[4_321].1, points[7_777].1) = (900.0, 0.0);
        let samples = downsample(&points, 200);
        assert!(samples.len() <= 202, "{}", samples.len());
        assert!(samples.contains(&(4_321.0, 900.0)) && samples.contains(&(7_777.0, 0.0)));
        assert!(samples.is_sorted_by(|a, b| a.0 < b.0));
    }

    #[test]
    fn gaps_survive() {
        let mut points = (0..1_000_u32)
            .map(|x| (f64::from(x), 5.0))
            .collect::<Vec<_>>();
        points[500].1 = f64::NAN;
        assert!(
            downsample(&points, 100)
                .iter()
                .any(|point| point.1.is_nan())
        );
    }
}
