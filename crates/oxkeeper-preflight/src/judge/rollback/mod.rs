//! `check --rollback`: the settings, stores, logins and files that work here, but not with ZooKeeper.

mod combinations;
mod data;
mod files;
mod obstacle;
mod security;
mod settings;
mod tls_names;
mod values;

pub(super) use data::check as check_data;

use super::Case;
use crate::release::Release;
use crate::report::Report;
use obstacle::Obstacle;

const V3_10: Release = Release::V3_10;

pub(super) fn check(case: &Case, report: &mut Report) {
    let Some(facts) = &case.facts.rollback else {
        return;
    };
    let release = case.assumed_release();

    let mut out = report.section("config");
    match &facts.sources {
        Err(error) => out.fail(error),
        Ok(sources) => {
            for obstacle in settings::obstacles(case.config, facts, sources, release) {
                match obstacle {
                    Obstacle::Blocker(text) => out.fail(text),
                    Obstacle::Caution(text) => out.warn(text),
                }
            }
        }
    }
    out.otherwise_ok("no setting that ZooKeeper rejects or ignores");

    if case.facts.setup.error.is_none() {
        security::check_tls(case.config, facts, release, &mut report.section("tls"));
        security::check_sasl(case, release, &mut report.section("sasl"));
    }
}
