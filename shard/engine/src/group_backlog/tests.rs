//! Tests of offers and pages, without an engine.

use shard_session::Delivery;
use wire_message::{Qos, ShardId};

use super::*;
use crate::clients::tests::{NOW, Tables, message};

const OTHER: Address = Address {
    node: None,
    shard: ShardId(1),
};

fn handler<'a>(tables: &'a mut Tables, group_backlog: &'a mut GroupBacklog) -> BacklogHandler<'a> {
    let clients = &mut tables.clients;
    BacklogHandler {
        group_backlog,
        sessions: &mut clients.sessions,
        connections: &clients.connections,
        queued: &mut clients.queued,
        backpressure: &mut clients.backpressure,
        store: &mut clients.store,
        timers: &mut clients.timers,
        counters: &mut clients.counters,
        gaps: &mut clients.gaps,
        catalog: &clients.catalog,
        settings: &clients.settings,
        now: NOW,
        router: &tables.router,
        info: &tables.info,
    }
}

/// An offline member that has not acknowledged one message, and the hash of its group.
fn with_holder() -> (Tables, GroupBacklog, u64) {
    let (mut tables, mut backlog) = (Tables::new(Settings::default()), GroupBacklog::default());
    let key = tables.session("member", false);
    let id = tables.subscribe(key, "$share/g/jobs").group().unwrap();
    let delivery = Delivery::new(message("jobs", "one"), Qos::AtLeastOnce, false);
    let outbound = &mut tables.clients.sessions.get_mut(key).unwrap().outbound;
    outbound
        .push(delivery.with_group(id.to_bits()), NOW)
        .unwrap();
    handler(&mut tables, &mut backlog).hold(key, id);
    let group = tables.router.index().group(id).hash();
    (tables, backlog, group)
}

#[test]
fn a_backlog_is_offered_only_to_shards_with_connected_members() {
    let (mut tables, mut backlog, group) = with_holder();
    for connected in [vec![], vec![OTHER]] {
        let members = Members {
            count: 2,
            connected: connected.clone(),
            is_complete: true,
        };
        handler(&mut tables, &mut backlog).handle_members(group, 0, members);
        let offered = backlog.timer_fired(NOW).into_iter().map(|step| {
            let BacklogStep::Send(to, frame) = step else {
                panic!("{step:?} is no signal");
            };
            assert_eq!(frame, Signal::Page.reply(group));
            to
        });
        assert_eq!(offered.collect::<Vec<_>>(), connected);
    }
}

#[test]
fn a_holder_gives_up_a_page_once_and_only_while_it_can_be_routed() {
    let (mut tables, mut backlog, group) = with_holder();
    let mut handler = handler(&mut tables, &mut backlog);
    let Some(BacklogStep::TakePage(request)) =
        handler.handle_signal(OTHER, Signal::Page.request(group))
    else {
        panic!("a page is requested");
    };
    assert!(handler.take_page(request, false).is_none());
    let Some(BacklogStep::Redispatch(_, page, None)) = handler.take_page(request, true) else {
        panic!("the offline member has a page");
    };
    let page: Vec<_> = page
        .iter()
        .map(|it| (it.group, it.message.payload()))
        .collect();
    assert_eq!(page, [(group, &b"one"[..])]);
    assert_eq!(handler.direct_page(request, None), Some(OTHER.shard));
    assert!(
        matches!(handler.take_page(request, true), Some(BacklogStep::Send(OTHER, frame)) if frame == Signal::Drained.reply(group))
    );
}
