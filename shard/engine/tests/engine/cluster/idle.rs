//! What a shard of a cluster does without traffic.

use std::time::Duration;

use shard_engine::Outputs;

use super::nodes::Nodes;

#[test]
fn an_idle_shard_wakes_rarely_and_pings_one_shard_of_each_node() {
    let mut nodes = Nodes::new(&[2, 2, 2]);
    nodes.advance(Duration::from_secs(2));
    let mut now = nodes.brokers[0].now;
    let (engine, out) = (&mut nodes.brokers[0].engines[1], &mut Outputs::default());
    let (end, mut turns, mut pings) = (now + Duration::from_secs(3), 0, 0);
    while now < end {
        now = now.max(engine.next_timeout().expect("retries have a timer"));
        engine.handle_timeout(now, out);
        engine.end_turn(now, out);
        turns += 1;
        assert!(turns < 30, "the shard does not sleep");
        while let Some(&to) = engine.unflushed_channels().last() {
            assert_eq!(to.shard.0, 1);
            engine.channel_output(to, usize::MAX, &mut Vec::new());
            pings += 1;
        }
    }
    assert!((8..=12).contains(&pings), "{pings} heartbeats");
    // Any other turn may leave work for the tick. The timer wheel rounds its 20 ms up.
    engine.end_turn(now, out);
    assert!(engine.next_timeout() < Some(now + Duration::from_millis(30)));
}
