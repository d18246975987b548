//! Dedup keys are recognised, and expire in time.

use store_model::{Receipt, WallClock};
use wire_message::ShardId;

use super::*;

const ORIGIN: Number = Number::of_link(5);

const fn ticket(number: u64, since: u64) -> cluster_link::link::Ticket {
    cluster_link::link::Ticket {
        digest: 7,
        number,
        since,
    }
}

struct Link {
    tickets: DedupWindow,
    journal: Journal,
}

impl Link {
    fn new() -> Self {
        let clock = WallClock::new(UnixMillis(0));
        Self {
            tickets: DedupWindow::new(ORIGIN),
            journal: Journal::new(ShardId(0), Some(Number(1)), clock),
        }
    }

    /// A message comes in the frame of its number, and is stored.
    fn keep(&mut self, number: u64, settled: u64, seconds: u64) {
        let at = Instant::from_secs(seconds);
        let stub = DedupEntry::new(kept(ticket(number, number)), number, at);
        let receipts = [(self.tickets.free_place(), Home::ALL)];
        self.tickets.keep(
            stub,
            (UnixMillis(0), 0),
            &receipts,
            settled,
            &mut self.journal,
        );
    }

    fn has(&self, number: u64) -> bool {
        self.tickets.seen(ticket(number, number)) == Seen::Again
    }
}

#[test]
fn a_message_is_repeated_only_if_its_ticket_reaches_back_to_an_earlier_one() {
    let mut link = Link::new();
    link.keep(10, 0, 0);
    let seen = |number, since| link.tickets.seen(ticket(number, since));
    assert_eq!([seen(10, 10), seen(10, 3)], [Seen::Again; 2]);
    assert_eq!(seen(20, 9), Seen::Repeated);
    assert_eq!([seen(20, 10), seen(20, 20), seen(9, 0)], [Seen::New; 3]);
}

#[test]
fn receipts_from_before_the_start_say_who_has_it_and_keep_their_places() {
    let part = Home::new(ShardId(1), 3).expect("one of them");
    let stored = StoredReceipt {
        key: ReceiptKey {
            origin: ORIGIN,
            packet_id: PacketId::new(1),
            part,
        },
        receipt: Receipt {
            parts: 2,
            ticket: Some(kept(ticket(10, 10))),
            groups: 3,
            ..Receipt::only(UnixMillis(4))
        },
    };
    let mut link = Link::new();
    link.tickets.restore(&[stored], Instant::ZERO);
    assert_eq!(link.tickets.seen(ticket(10, 10)), Seen::New);
    let witnesses: Vec<_> = link.tickets.witnesses(ticket(10, 10), 1).collect();
    assert_eq!(witnesses, [witness(1, part, UnixMillis(4), 3)]);
    link.tickets.last_place = u16::MAX;
    assert_eq!(link.tickets.free_place().value(), 2);
    let mut other = stored;
    other.key.part = Home::new(ShardId(2), 3).expect("one of them");
    let mut link = Link::new();
    link.tickets.restore(&[stored, other], Instant::ZERO);
    assert!(link.has(10), "none is missing");
}

#[test]
fn a_ticket_goes_when_later_ones_follow_and_its_frame_is_done_with() {
    let mut link = Link::new();
    link.keep(1, 0, 0);
    link.keep(2, 1, 9);
    link.keep(3, 0, 10);
    assert!(link.has(1));
    link.keep(4, 3, 10);
    assert!(!link.has(1) && link.has(2));
    assert_eq!(link.journal.operations(), 1, "its receipt goes with it");
}

#[test]
fn tickets_of_a_lost_connection_stay_for_an_hour_however_many_follow() {
    let mut link = Link::new();
    link.keep(1, 0, 0);
    link.tickets.link_was_lost();
    for number in 2..2 * TICKETS_MAX as u64 {
        link.keep(number, number, 20);
    }
    assert!(link.has(1) && !link.has(2));
    assert_eq!(link.tickets.places.len(), TICKETS_MAX);
    link.tickets
        .forget_old(Instant::ZERO + TICKET_AGE_MAX, &mut link.journal);
    assert_eq!(
        (link.has(1), link.tickets.known.len()),
        (false, TICKETS_MAX - 1)
    );
    link.tickets.go_on_as(Number::of_link(6), &mut link.journal);
    assert_eq!(link.journal.operations(), 2 * TICKETS_MAX as u64 - 1);
}
