//! Servers with a Prometheus port, and a parser for what it serves.

use crate::common::{TestServer, dial, eventually};
use oxkeeper_storage::Disk;
use oxkeeper_storage::fault_disk::FaultDisk;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read, Write};
use std::sync::Arc;

pub(crate) fn free_ports(count: usize) -> Vec<u16> {
    (0..count).map(|_| crate::common::free_port()).collect()
}

pub(crate) struct Target {
    pub server: TestServer,
    port: u16,
    admin_port: u16,
}

impl Target {
    pub(crate) fn standalone(lines: &str) -> Target {
        Target::start(Arc::new(FaultDisk::new()), lines, 1)
    }

    pub(crate) fn start(disk: Arc<dyn Disk>, lines: &str, id: usize) -> Target {
        let [port, admin_port] = free_ports(2).try_into().unwrap();
        let lines = format!(
            "{lines}\n\
             admin.serverAddress=127.0.0.1\n\
             admin.serverPort={admin_port}\n\
             metricsProvider.httpHost=127.0.0.1\n\
             metricsProvider.httpPort={port}\n\
             metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider"
        );
        Target {
            server: TestServer::start_member(disk, &lines, id),
            port,
            admin_port,
        }
    }

    pub(crate) fn scrape(&self, query: &str) -> String {
        Target::get(self.port, &format!("/metrics{query}"))
    }

    pub(crate) fn monitor(&self) -> String {
        Target::get(self.admin_port, "/commands/monitor")
    }

    fn get(port: u16, path: &str) -> String {
        let mut socket = dial(port);
        socket
            .write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes())
            .unwrap();
        let mut response = String::new();
        socket.read_to_string(&mut response).unwrap();
        let (head, body) = response.split_once("\r\n\r\n").unwrap();
        assert!(head.contains(" 200 "), "{response}");
        body.to_owned()
    }

    /// The value of one series, written with its labels.
    pub(crate) fn value(&self, series: &str) -> Option<f64> {
        let text = self.scrape(&format!(
            "?name%5B%5D={}",
            series.split('{').next().unwrap()
        ));
        samples(&text)
            .find(|sample| sample.series == series)
            .map(|sample| sample.value)
            .inspect(|value| oxkeeper_launcher::note_metric(series, *value))
    }

    pub(crate) fn wait_for(&self, series: &str, value: u32) {
        eventually(&format!("{series} is {value}"), || {
            self.value(series) == Some(value.into())
        });
    }

    pub(crate) fn wait_for_positive(&self, series: &str) {
        eventually(&format!("{series} is positive"), || {
            self.value(series) > Some(0.0)
        });
    }

    /// The metrics that have a positive sample.
    pub(crate) fn moved(&self) -> Vec<String> {
        samples(&self.scrape(""))
            .filter(|sample| sample.value > 0.0)
            .map(|sample| sample.metric.to_owned())
            .collect()
    }

    /// One line per metric: its name, type, quantiles and label names.
    pub(crate) fn shapes(&self) -> BTreeSet<String> {
        let text = self.scrape("");
        let mut shapes: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
        for Sample {
            metric,
            kind,
            series,
            ..
        } in samples(&text)
        {
            let labels = series
                .split(['{', ',', '}'])
                .filter_map(|label| label.split_once('='));
            let parts = labels.map(|(name, value)| {
                if name == "quantile" {
                    value.trim_matches('"')
                } else {
                    name
                }
            });
            shapes.entry([metric, kind]).or_default().extend(parts);
        }

        shapes
            .into_iter()
            .map(|(head, parts)| Vec::from_iter(head.into_iter().chain(parts)).join(" "))
            .collect()
    }
}

struct Sample<'a> {
    metric: &'a str,
    kind: &'a str,
    series: &'a str,
    value: f64,
}

fn samples(text: &str) -> impl Iterator<Item = Sample<'_>> {
    text.split("\n# TYPE ").skip(1).flat_map(|family| {
        let mut lines = family.lines().filter(|line| !line.starts_with('#'));
        let (metric, kind) = lines.next().unwrap().split_once(' ').unwrap();
        lines.map(move |line| {
            let (series, value) = line.rsplit_once(' ').unwrap();
            Sample {
                metric,
                kind,
                series,
                value: value.parse().unwrap(),
            }
        })
    })
}
