//! Sessions keep their packet id ranges, wherever they were.

use proptest::prelude::*;

use super::*;

proptest! {
    #[test]
    fn a_session_goes_on_in_its_lane_and_away_from_the_last_id(
        number in any::<u64>(), last in 0..4_000_u64, random in any::<u64>(),
    ) {
        let lane = Lane::new(number);
        let last = lane.id(last);
        let next = ahead_in(lane, Some(last), random);
        let ids = || (0..u64::from(Lane::WINDOW_MAX)).map(|place| lane.id(place));
        prop_assert!(ids().any(|id| id == next));
        let distance = ids().cycle().skip_while(|id| *id != last).position(|id| id == next);
        prop_assert!(distance.is_some_and(|distance| distance >= 1_000));
    }
}
