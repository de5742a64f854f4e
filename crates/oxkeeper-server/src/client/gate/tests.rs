//! One row for each wait, and for each way out of it.

use super::Decision::{Proceed, Stale, Throttled};
use super::*;

/// A name, a change to the values of an idle server, and the decision that follows.
type Row<Facts, Outcome> = (&'static str, fn(&mut Facts), Outcome);

const WINDOW: usize = 1000;

const IDLE: Pipeline = Pipeline {
    is_at_limit: false,
    bytes: 0,
    write_bytes: 0,
    room: Room {
        to_commit: WINDOW,
        in_memory: 2 * WINDOW,
    },
    output_share: None,
};

fn check<Facts: Copy, Outcome: PartialEq + std::fmt::Debug>(
    idle: Facts,
    decide: impl Fn(Facts) -> Outcome,
    rows: &[Row<Facts, Outcome>],
) {
    for (name, change, expected) in rows {
        let mut facts = idle;
        change(&mut facts);
        assert_eq!(decide(facts), *expected, "{name}");
    }
}

#[test]
fn every_request_waits_for_a_leader_and_its_pace_and_some_for_their_order() {
    let demands = [
        Demand::Local,
        Demand::Read { is_large: false },
        Demand::PipelinedRead { is_large: false },
        Demand::Write(OpCode::SetData),
    ];
    let [order, output] = [Wait::Order, Wait::Output].map(Some);

    check(
        Basics::default(),
        |basics| demands.map(|demand| basics.wait_of(demand)),
        &[
            ("idle", |_| {}, [None; 4]),
            (
                "in flight",
                |b| b.has_outstanding = true,
                [order, order, None, None],
            ),
            (
                "no leader",
                |b| b.lacks_leader = true,
                [Some(Wait::Leader); 4],
            ),
            ("paced", |b| b.is_paced = true, [Some(Wait::Pace); 4]),
            ("gaps", |b| b.has_gaps = true, [None, output, output, None]),
        ],
    );
}

#[test]
fn a_deep_pipeline_leaves_room_below_the_outstanding_limit() {
    let at_the_limit = Outstanding {
        own: 100,
        all: 100,
        limit: 100,
        must_fill_batches: false,
    };

    check(
        at_the_limit,
        Outstanding::holds_back,
        &[
            ("alone", |_| {}, false),
            ("shallow", |o| o.own = 1, false),
            ("above the limit", |o| (o.own, o.all) = (1, 101), true),
            ("one other write", |o| o.own = 99, true),
            (
                "a batch",
                |o| (o.own, o.must_fill_batches) = (99, true),
                false,
            ),
            (
                "a full batch",
                |o| (o.all, o.must_fill_batches) = (101, true),
                true,
            ),
            ("room for that", |o| (o.own, o.all) = (98, 99), false),
            ("many others", |o| (o.own, o.all) = (64, 97), true),
            ("room for those", |o| (o.own, o.all) = (64, 96), false),
        ],
    );
}

#[test]
fn pipelines_that_refill_their_own_room_reach_equal_shares() {
    let limit = 500;
    let mut in_flight = [limit - 2, 1, 1, 1];

    for turn in 0..400 {
        let refilled = turn % in_flight.len();
        let others = in_flight.iter().sum::<usize>() - in_flight[refilled];
        let is_held = |&own: &usize| {
            let all = others + own;
            Outstanding {
                own,
                all,
                limit,
                must_fill_batches: false,
            }
            .holds_back()
        };
        in_flight[refilled] = (1..=limit).find(is_held).unwrap();
        assert!(in_flight.iter().sum::<usize>() <= limit + 1);
    }

    let is_equal = in_flight.iter().all(|own| own.abs_diff(limit / 4) <= 16);
    assert!(is_equal, "{in_flight:?}");
}

#[test]
fn stuck_clients_are_closed_before_a_wait_for_buffers_ends() {
    for timeout in [600, 4000, 12_000, 30_000, 600_000].map(Millis) {
        let read = Read {
            is_large: true,
            are_buffers_half_full: true,
            waited: patience(timeout),
            wait_max: wait_max(timeout),
            ..Read::default()
        };
        assert_eq!(read.wait(), Some(Wait::Buffers), "{timeout:?}");
    }
}

#[test]
fn a_postponed_response_waits_for_its_client_while_its_view_has_room() {
    let nearly_full = Postponed {
        read: Read {
            is_large: true,
            are_buffers_half_full: true,
            are_buffers_nearly_full: true,
            wait_max: Millis(5000),
            ..Read::default()
        },
        ..Postponed::default()
    };
    let behind = Postponed {
        read: Read {
            unsent: usize::MAX,
            ..nearly_full.read
        },
        ..nearly_full
    };
    let decide = |postponed: Postponed| (postponed.wait(), postponed.evicts());
    let [output, buffers] = [Wait::Output, Wait::Buffers].map(|reason| (Some(reason), false));
    let proceed = (None, false);

    check(
        nearly_full,
        decide,
        &[
            ("nearly full", |_| {}, buffers),
            (
                "half full",
                |p| p.read.are_buffers_nearly_full = false,
                proceed,
            ),
            ("frees memory", |p| p.frees_memory = true, proceed),
            ("deadline", |p| p.read.waited = p.read.wait_max, proceed),
            ("pause", |p| p.do_views_pause_writers = true, buffers),
        ],
    );
    check(
        behind,
        decide,
        &[
            ("behind", |_| {}, output),
            ("frees memory", |p| p.frees_memory = true, output),
            ("blocked", |p| p.read.is_client_blocked = true, proceed),
            ("room", |p| p.has_room_for_all = true, output),
            ("costly", |p| p.are_views_costly = true, output),
            (
                "costly with room",
                |p| (p.are_views_costly, p.has_room_for_all) = (true, true),
                proceed,
            ),
            (
                "pause",
                |p| p.do_views_pause_writers = true,
                (Some(Wait::Output), true),
            ),
        ],
    );
}

#[test]
fn a_read_waits_for_its_client_or_for_buffers() {
    let large_while_short = Read {
        is_large: true,
        allowance: 1000,
        are_buffers_half_full: true,
        wait_max: Millis(5000),
        ..Read::default()
    };
    let [output, buffers] = [Wait::Output, Wait::Buffers].map(Some);

    check(
        large_while_short,
        Read::wait,
        &[
            ("short", |_| {}, buffers),
            ("small", |r| r.is_large = false, None),
            ("room", |r| r.are_buffers_half_full = false, None),
            ("overdue", |r| r.waited = OVERDUE, None),
            (
                "nearly full",
                |r| (r.waited, r.are_buffers_nearly_full) = (OVERDUE, true),
                buffers,
            ),
            (
                "deadline",
                |r| (r.waited, r.are_buffers_nearly_full) = (r.wait_max, true),
                None,
            ),
            ("its allowance", |r| r.unsent = r.allowance, buffers),
            ("some unsent", |r| r.unsent = r.allowance + 1, output),
            (
                "some unsent with room",
                |r| (r.unsent, r.are_buffers_half_full) = (OUTBOX_BYTES_HIGH, false),
                None,
            ),
            (
                "much unsent",
                |r| (r.unsent, r.are_buffers_half_full) = (usize::MAX, false),
                output,
            ),
            (
                "blocked client",
                |r| (r.unsent, r.is_client_blocked) = (usize::MAX, true),
                None,
            ),
        ],
    );
}

#[test]
fn a_pipelined_read_waits_for_memory_and_not_for_the_quorum() {
    let pipeline = Some(Wait::Pipeline);
    check(
        IDLE,
        |p| p.wait_of_read(false),
        &[
            (
                "slow quorum",
                |p| (p.bytes, p.write_bytes, p.room.to_commit) = (WINDOW, WINDOW, 1),
                None,
            ),
            ("its share", |p| p.bytes = 2 * WINDOW, pipeline),
            ("too many", |p| p.is_at_limit = true, pipeline),
        ],
    );
}

#[test]
fn a_place_in_the_queue_covers_the_reads_between_its_writes() {
    check(
        IDLE,
        |p| p.wait_of_read(true),
        &[
            ("its share", |p| p.bytes = 2 * WINDOW, None),
            (
                "its output",
                |p| (p.bytes, p.output_share) = (11, Some(10)),
                Some(Wait::Pipeline),
            ),
            (
                "only writes",
                |p| (p.bytes, p.write_bytes, p.output_share) = (11, 11, Some(10)),
                None,
            ),
            ("too many", |p| p.is_at_limit = true, Some(Wait::Pipeline)),
        ],
    );
}

#[test]
fn a_write_waits_for_its_pipeline_the_throttle_a_pause_or_the_queue() {
    let idle = Write {
        stale_reason: None,
        has_timed_out: false,
        pipeline: IDLE,
        is_throttled: false,
        pause: WritePause::None,
        is_heavy_writer: false,
        is_overdue: false,
        is_disk_behind: false,
        queue: Queue::Empty,
    };
    let [pipeline, throttle, pause] =
        [Wait::Pipeline, Wait::Throttle, Wait::Window].map(Decision::Wait);
    let queue = Decision::Queue;

    check(
        idle,
        Write::decide,
        &[
            ("idle", |_| {}, Proceed),
            ("stale", |w| w.stale_reason = Some("left"), Stale("left")),
            ("timed out", |w| w.has_timed_out = true, Throttled),
            ("too many", |w| w.pipeline.is_at_limit = true, pipeline),
            (
                "below its share",
                |w| w.pipeline.write_bytes = 3 * WINDOW - 1,
                Proceed,
            ),
            (
                "its share of commits",
                |w| w.pipeline.write_bytes = 3 * WINDOW,
                pipeline,
            ),
            (
                "its share of memory",
                |w| w.pipeline.bytes = 2 * WINDOW,
                pipeline,
            ),
            ("throttled", |w| w.is_throttled = true, throttle),
            ("light writer", |w| w.pause = WritePause::Large, Proceed),
            (
                "heavy writer",
                |w| (w.pause, w.is_heavy_writer) = (WritePause::Large, true),
                pause,
            ),
            ("all paused", |w| w.pause = WritePause::All, pause),
            (
                "pause is over",
                |w| (w.pause, w.is_overdue) = (WritePause::All, true),
                Proceed,
            ),
            ("slow quorum", |w| w.pipeline.room.to_commit = 0, queue),
            ("no memory", |w| w.pipeline.room.in_memory = 0, queue),
            (
                "slow disk",
                |w| (w.is_disk_behind, w.is_overdue) = (true, true),
                queue,
            ),
            ("no overtaking", |w| w.queue = Queue::Occupied, queue),
            (
                "a pipeline queues too",
                |w| (w.queue, w.pipeline.write_bytes) = (Queue::Occupied, 3 * WINDOW),
                queue,
            ),
            (
                "granted",
                |w| (w.queue, w.pipeline.room.to_commit) = (Queue::Granted, 0),
                Proceed,
            ),
            (
                "granted and paused",
                |w| (w.queue, w.pause) = (Queue::Granted, WritePause::All),
                pause,
            ),
        ],
    );
}
