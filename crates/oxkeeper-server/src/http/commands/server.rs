//! Commands about the server itself: its configuration, files and statistics.

use super::Fields;
use crate::admin::four_letter::{self, TRACE_MASK, size};
use crate::admin::mntr::{self, Scalar};
use crate::http::response::Failure;
use crate::http::routes::parameter;
use crate::http::{App, Backend};
use axum::http::Uri;
use oxkeeper_machine::sync::atomic::Ordering::Relaxed;
use oxkeeper_replica::output::Mode;
use oxkeeper_storage::names::list_snapshots;
use serde_json::{Value, json};
use std::os::unix::fs::MetadataExt;

pub(crate) fn configuration(app: &App, _: &Uri) -> Fields {
    let Backend { reporter, info, .. } = &app.backend;
    Ok(json!({
        "client_port": reporter.client_port(),
        "data_dir": info.data_dir.to_string_lossy(),
        "data_log_dir": info.data_log_dir.to_string_lossy(),
        "tick_time": info.tick.0,
        "max_client_cnxns": info.connections_per_address_max,
        "min_session_timeout": info.session_timeout_min.0,
        "max_session_timeout": info.session_timeout_max.0,
        "server_id": info.ensemble.as_ref().map_or(0, |ensemble| ensemble.my_id.0),
        "client_port_listen_backlog": info.listen_backlog,
    }))
}

pub(crate) fn initial_configuration(app: &App, _: &Uri) -> Fields {
    Ok(json!({ "initial_configuration": app.options.initial_configuration }))
}

pub(crate) fn environment(app: &App, _: &Uri) -> Fields {
    Ok(
        four_letter::environment(&app.backend.reporter, &app.backend.info)
            .into_iter()
            .collect(),
    )
}

pub(crate) fn system_properties(app: &App, _: &Uri) -> Fields {
    let is_property = |key: &str| {
        !matches!(key, "host.name" | "zookeeper.version") && !key.starts_with("os.memory")
    };
    let built_in = four_letter::environment(&app.backend.reporter, &app.backend.info)
        .into_iter()
        .filter(|(key, _)| is_property(key));
    Ok(built_in
        .chain(
            app.options
                .system_properties
                .iter()
                .map(|(key, value)| (key.as_str(), value.clone())),
        )
        .collect())
}

pub(crate) fn dirs(app: &App, _: &Uri) -> Fields {
    let info = &app.backend.info;
    Ok(json!({ "datadir_size": size(&info.data_dir), "logdir_size": size(&info.data_log_dir) }))
}

pub(crate) fn get_trace_mask(_: &App, _: &Uri) -> Fields {
    Ok(json!({ "tracemask": TRACE_MASK.load(Relaxed) }))
}

pub(crate) fn set_trace_mask(_: &App, uri: &Uri) -> Fields {
    const USAGE: &str = "setTraceMask requires long traceMask argument";
    let text = parameter(uri, "traceMask")
        .next()
        .ok_or_else(|| Failure::in_body(USAGE))?;
    let mask: i64 = text
        .parse()
        .map_err(|_| Failure::in_body(format!("{USAGE}, got {text}")))?;

    TRACE_MASK.store(mask, Relaxed);
    Ok(json!({ "tracemask": mask }))
}

pub(crate) fn hash(app: &App, _: &Uri) -> Fields {
    let digests = app.backend.reporter.digests().into_iter();
    let entries = digests.map(|(zxid, digest)| {
        json!({
            "zxid": zxid.0,
            "digest": digest as i64,
            "digest_version": oxkeeper_proto::txn::DIGEST_VERSION,
        })
    });
    Ok(json!({ "digests": entries.collect::<Value>() }))
}

pub(crate) fn is_read_only(app: &App, _: &Uri) -> Fields {
    Ok(json!({ "read_only": app.backend.reporter.mode() == Mode::ReadOnly }))
}

pub(crate) fn last_snapshot(app: &App, _: &Uri) -> Fields {
    let storage = &app.backend.storage;
    let snapshots =
        list_snapshots(&*storage.disk, &storage.files.dirs.snapshots).map_err(Failure::internal)?;
    let (zxid, timestamp) = match snapshots.first() {
        Some(file) => (
            file.zxid.0,
            file.path.metadata().map_err(Failure::internal)?.mtime(),
        ),
        None => (-1, -1),
    };
    Ok(json!({ "zxid": format!("{zxid:x}"), "timestamp": timestamp }))
}

pub(crate) fn monitor(app: &App, _: &Uri) -> Fields {
    let values =
        mntr::values(&app.backend.reporter, &app.backend.info).ok_or_else(Failure::not_serving)?;
    let field = |(name, value)| match value {
        Scalar::Text(text) => (name, json!(text)),
        Scalar::Integer(number) => (name, json!(number)),
        Scalar::Float(number) => (name, json!(number)),
    };
    Ok(values.into_iter().map(field).collect())
}

pub(crate) fn reset(app: &App, _: &Uri) -> Fields {
    app.backend.reporter.reset_figures();
    Ok(json!({}))
}

pub(crate) fn stats(app: &App, uri: &Uri) -> Fields {
    let Backend { reporter, info, .. } = &app.backend;
    let metrics = monitor(app, uri)?;
    let status = reporter.status();
    let sizes = |kind: &str| -> Value {
        let field = |part| {
            (
                format!("{part}_buffer_size"),
                metrics[format!("{part}_{kind}_size")].clone(),
            )
        };
        ["last", "min", "max"].into_iter().map(field).collect()
    };

    let mut fields = json!({
        "version": info.version,
        "read_only": status.mode == Mode::ReadOnly,
        "node_count": status.nodes,
        "client_response": sizes("client_response"),
        "server_stats": {
            "client_response_stats": sizes("client_response"),
            "data_dir_size": size(&info.data_dir),
            "log_dir_size": size(&info.data_log_dir),
            "fsync_threshold_exceed_count": reporter.metrics.core.slow_syncs.load(Relaxed),
            "last_processed_zxid": status.zxid.0,
            "non_mtlslocal_conn_count": metrics["non_mtls_local_conn_count"],
            "non_mtlsremote_conn_count": metrics["non_mtls_remote_conn_count"],
            "num_alive_client_connections": status.connections,
            "provider_null": false,
        },
    });

    let latencies = ["min_latency", "avg_latency", "max_latency"];
    let counts = [
        "auth_failed_count",
        "outstanding_requests",
        "packets_received",
        "packets_sent",
    ];
    for name in ["server_state", "uptime"]
        .into_iter()
        .chain(latencies)
        .chain(counts)
    {
        fields["server_stats"][name] = metrics[name].clone();
    }

    if metrics["server_state"] == "leader" {
        fields["proposal_stats"] = sizes("proposal");
    }
    Ok(fields)
}
