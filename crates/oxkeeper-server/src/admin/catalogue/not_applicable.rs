//! ZooKeeper metrics that have no meaning in Oxkeeper. The help text gives the reason.

use super::Source::NotApplicable;
use super::{Kind, Metric, metric};

const WATCHES: &str = "Always 0: watches are removed when their connection closes.";
const CACHE: &str = "Always 0: there is no response cache.";
const NETTY: &str = "Always 0: there is no Netty.";
const FATAL: &str = "Always 0: a fatal error ends the process.";

const COMMIT_PROCESSOR: &str =
    "Always 0: there is no commit processor with its own queues and workers.";

pub(super) const METRICS: &[Metric] = &[
    metric(
        "add_dead_watcher_stall_time",
        WATCHES,
        NotApplicable(Kind::Counter),
    ),
    metric(
        "dead_watchers_cleaner_latency",
        WATCHES,
        NotApplicable(Kind::Quantiles),
    ),
    metric(
        "dead_watchers_cleared",
        WATCHES,
        NotApplicable(Kind::Counter),
    ),
    metric(
        "dead_watchers_queued",
        WATCHES,
        NotApplicable(Kind::Counter),
    ),
    metric(
        "response_packet_cache_hits",
        CACHE,
        NotApplicable(Kind::Counter),
    ),
    metric(
        "response_packet_cache_misses",
        CACHE,
        NotApplicable(Kind::Counter),
    ),
    metric(
        "response_packet_get_children_cache_hits",
        CACHE,
        NotApplicable(Kind::Counter),
    ),
    metric(
        "response_packet_get_children_cache_misses",
        CACHE,
        NotApplicable(Kind::Counter),
    ),
    metric(
        "netty_queued_buffer_capacity",
        NETTY,
        NotApplicable(Kind::Summary),
    ),
    metric(
        "unrecoverable_error_count",
        FATAL,
        NotApplicable(Kind::Counter),
    ),
    metric(
        "concurrent_request_processing_in_commit_processor",
        COMMIT_PROCESSOR,
        NotApplicable(Kind::Summary),
    ),
    metric(
        "pending_session_queue_size",
        COMMIT_PROCESSOR,
        NotApplicable(Kind::Summary),
    ),
    metric(
        "read_commit_proc_req_queued",
        COMMIT_PROCESSOR,
        NotApplicable(Kind::Summary),
    ),
    metric(
        "requests_not_forwarded_to_commit_processor",
        COMMIT_PROCESSOR,
        NotApplicable(Kind::Counter),
    ),
    metric(
        "session_queues_drained",
        COMMIT_PROCESSOR,
        NotApplicable(Kind::Summary),
    ),
    metric(
        "skip_learner_request_to_next_processor_count",
        COMMIT_PROCESSOR,
        NotApplicable(Kind::Counter),
    ),
];
