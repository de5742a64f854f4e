//! Builds the facts of many deployments, and hides each combination of their sources.

use super::judge;
use crate::facts::data::{Contents, Data};
use crate::facts::host::{Host, Unwritable};
use crate::facts::members::{
    ClientPort, ElectionPort, Members, OxkeeperStatus, Ports, Program, ServerStatus, Vote,
};
use crate::facts::running::{
    AclProbe, ClientLimits, Conf, ConfigFile, LogDir, Running, ServerProcess, Timeouts,
};
use crate::facts::setup::{NextStart, Setup};
use crate::facts::{Fact, Facts, Properties, Step};
use crate::release::Release;
use crate::report::{Gap, Report, Status, Verdict};
use oxkeeper_config::{Configuration, Inputs, MainSource};
use oxkeeper_proto::election::PeerState;
use oxkeeper_types::ensemble::{Ensemble, MemberRules};
use oxkeeper_types::{ServerId, Zxid};

const ME: ServerId = ServerId(1);
const LEADER: ServerId = ServerId(2);
const LAST: ServerId = ServerId(3);
const ZXID: Zxid = Zxid(0x1_0000_0009);
const LINES: &str = "server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\n";

/// What would go wrong if this server were replaced.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Fault {
    VoterStopped,
    VoterElecting,
    OtherPorts,
    LostLines,
    RefusedLogin,
    OtherDirectory,
    DamagedData,
    SuperUser,
    SkippedAcls,
    LongerSessions,
    MoreConnections,
    LostWord,
    IgnoredSetting,
}

/// These make a difference only between ZooKeeper and Oxkeeper.
const OF_MIGRATIONS: [Fault; 6] = [
    Fault::SuperUser,
    Fault::SkippedAcls,
    Fault::LongerSessions,
    Fault::MoreConnections,
    Fault::LostWord,
    Fault::IgnoredSetting,
];
const OF_ALL: [Fault; 7] = [
    Fault::VoterStopped,
    Fault::VoterElecting,
    Fault::OtherPorts,
    Fault::LostLines,
    Fault::RefusedLogin,
    Fault::OtherDirectory,
    Fault::DamagedData,
];

/// What a firewall, another user or another container may hide. Each is a bit of [`View`].
#[derive(Clone, Copy)]
enum Source {
    OwnElection,
    LeadersElection,
    LastElection,
    OwnClient,
    OtherClients,
    Admin,
    Conf,
    Sessions,
    Process,
    Environment,
    LogVolume,
    Files,
}

const VIEWS: u32 = 1 << (Source::Files as u32 + 1);

#[derive(Clone, Copy, Debug)]
struct View {
    hidden: u32,
}

impl View {
    fn without(sources: &[Source]) -> View {
        let hidden = sources.iter().map(|source| 1 << *source as u32).sum();
        View { hidden }
    }

    fn sees(self, source: Source) -> bool {
        self.hidden & (1 << source as u32) == 0
    }

    fn fact<T>(self, sources: &[Source], value: T) -> Fact<T> {
        match sources.iter().all(|source| self.sees(*source)) {
            true => Fact::Observed(value),
            false => Fact::Unknown("hidden".into()),
        }
    }
}

struct World {
    fault: Option<Fault>,
    is_zookeeper: bool,
    config: Configuration,
}

impl World {
    fn new(fault: Option<Fault>, is_zookeeper: bool) -> World {
        let extra = match fault {
            Some(Fault::IgnoredSetting) => "enforce.auth.enabled=true\nenforce.auth.schemes=digest",
            Some(Fault::RefusedLogin) => {
                "quorum.auth.enableSasl=true\nquorum.auth.learnerRequireSasl=true"
            }
            _ => "",
        };
        let lines = if fault == Some(Fault::LostLines) {
            ""
        } else {
            LINES
        };
        let text = format!(
            "dataDir=/data\nclientPort=2181\ntickTime=2000\ninitLimit=5\nsyncLimit=2\n{lines}{extra}"
        );

        let inputs = Inputs {
            main: MainSource::File {
                path: "/conf/zoo.cfg".into(),
                text,
            },
            ..Inputs::default()
        };
        let mut read = |path: &std::path::Path| Ok(path.ends_with("myid").then(|| "1".into()));
        let config = Configuration::load(&inputs, &|_| None, &mut read).unwrap();
        World {
            fault,
            is_zookeeper,
            config,
        }
    }

    fn has(&self, fault: Fault) -> bool {
        self.fault == Some(fault)
    }

    fn judge(&self, view: View) -> Report {
        judge(&self.facts(view))
    }

    fn facts(&self, view: View) -> Facts {
        // A container that sees the process has its volumes too.
        let is_unmounted = !view.sees(Source::LogVolume) && !view.sees(Source::Process);
        let is_forbidden = !view.sees(Source::Files);
        let forbidden = Unwritable {
            path: "/data".into(),
            error: "Permission denied".into(),
        };

        Facts {
            step: Step::Start,
            config: self.config.clone(),
            next_start: NextStart {
                files: Fact::Observed(Vec::new()),
                ..NextStart::default()
            },
            setup: Setup::default(),
            members: self.members(view),
            running: self.running(view),
            data: Some(self.data(is_unmounted, is_forbidden)),
            host: Some(Host {
                uid: if is_forbidden { 2 } else { 1 },
                data_uid: Some(1),
                unwritable_dirs: Vec::from_iter(is_forbidden.then_some(forbidden)),
                ..Host::default()
            }),
            rollback: None,
        }
    }

    fn members(&self, view: View) -> Members {
        let ports = |id, election, client| {
            let (election_port, client_port) = self.ports(id);
            let ports = Ports {
                election: view.fact(&[election], election_port),
                client: view.fact(&[client], client_port),
            };
            (id, ports)
        };

        let mut all = vec![ports(ME, Source::OwnElection, Source::OwnClient)];
        if self.has(Fault::LostLines) {
            all[0].1.election = Fact::default();
        } else {
            all.push(ports(LEADER, Source::LeadersElection, Source::OtherClients));
            all.push(ports(LAST, Source::LastElection, Source::OtherClients));
        }

        Members {
            me: ME,
            all: all.into_iter().collect(),
            is_on_host: view.sees(Source::Process),
            oracle: Fact::default(),
        }
    }

    fn ports(&self, id: ServerId) -> (ElectionPort, ClientPort) {
        let (state, mode) = match id {
            LEADER => (PeerState::Leading, Some("leader")),
            LAST if self.has(Fault::VoterStopped) => {
                return (ElectionPort::Closed, ClientPort::Closed);
            }
            LAST if self.has(Fault::VoterElecting) => (PeerState::Looking, None),
            _ => (PeerState::Following, Some("follower")),
        };

        let lines = match self.has(Fault::OtherPorts) {
            true => LINES.replace("a:1:2", "a:3:2"),
            false => LINES.into(),
        };
        let rules = MemberRules {
            multi_address: false,
        };
        let election = match id {
            LAST if self.has(Fault::RefusedLogin) => ElectionPort::RefusesLogin("no".into()),
            _ => ElectionPort::Responds(Vote {
                state,
                leader: LEADER,
                membership: Ensemble::from_text(&lines, rules).ok(),
                oxkeeper: (!self.is_zookeeper).then_some(OxkeeperStatus {
                    zxid: ZXID,
                    is_degraded: false,
                    is_serving: mode.is_some(),
                }),
                source: None,
            }),
        };

        let program = match self.is_zookeeper {
            true => Program::ZooKeeper(Some(Release(3, 6, 4))),
            false => Program::Oxkeeper,
        };
        let status = ServerStatus {
            mode: mode.map(str::to_owned),
            program: mode.map(|_| program),
            zxid: mode.map(|_| ZXID),
        };
        (election, ClientPort::Responds(status))
    }

    fn running(&self, view: View) -> Running {
        let flag = match self.fault {
            Some(Fault::SuperUser) => Some(("DigestAuthenticationProvider.superDigest", "a:b")),
            Some(Fault::SkippedAcls) => Some(("skipACL", "yes")),
            Some(Fault::LostWord) => Some(("4lw.commands.whitelist", "ruok")),
            _ => None,
        };
        let flags = flag.map(|(key, value)| (format!("zookeeper.{key}"), value.to_owned()));
        let flags = Properties::from_iter(flags);

        let limits = ClientLimits {
            timeouts: Timeouts {
                min_ms: 4000,
                max_ms: if self.has(Fault::LongerSessions) {
                    90_000
                } else {
                    40_000
                },
            },
            connections_max: Some(if self.has(Fault::MoreConnections) {
                300
            } else {
                60
            }),
            secure_port: None,
        };
        let logs = match self.has(Fault::OtherDirectory) {
            true => LogDir::Other("/other/version-2".into()),
            false => LogDir::Configured,
        };

        let is_own_user = view.sees(Source::Environment);
        let process = ServerProcess {
            uid: Some(1),
            is_java: self.is_zookeeper,
            has_same_file: self.fault.is_none(),
            properties: if is_own_user {
                flags.clone()
            } else {
                Properties::new()
            },
            has_readable_environment: is_own_user,
            file: is_own_user.then_some(ConfigFile {
                limits,
                client_host: None,
                is_edited: false,
            }),
            logs: is_own_user.then(|| logs.clone()),
            ..ServerProcess::default()
        };
        let process = view.fact(&[Source::Process], process);
        if !self.is_zookeeper {
            return Running {
                process,
                ..Running::default()
            };
        }

        let words = Vec::from_iter(self.has(Fault::LostWord).then_some("ruok"));
        let acl = AclProbe {
            path: "/closed".into(),
            is_enforced: !self.has(Fault::SkippedAcls),
        };
        Running {
            process,
            properties: view.fact(&[Source::Admin], flags),
            conf: view.fact(&[Source::Conf], Conf { limits, logs }),
            words: view.fact(&[Source::OwnClient], words),
            timeouts: view.fact(&[Source::OwnClient, Source::Sessions], limits.timeouts),
            acl: view.fact(&[Source::OwnClient, Source::Sessions], acl),
        }
    }

    fn data(&self, is_unmounted: bool, is_forbidden: bool) -> Data {
        let is_damaged = is_unmounted || self.has(Fault::DamagedData);
        let contents = Contents {
            last: if self.has(Fault::OtherDirectory) {
                Zxid(ZXID.0 - 1)
            } else {
                ZXID
            },
            damage: is_damaged.then(|| "a log is missing".into()),
            ..Contents::default()
        };

        Data {
            snapshots: "/data/version-2".into(),
            logs: "/datalog/version-2".into(),
            absolute_logs: "/datalog/version-2".into(),
            missing_dir: is_unmounted.then(|| "/datalog/version-2".into()),
            is_zookeepers: self.is_zookeeper,
            has_epoch: true,
            is_marked_degraded: false,
            is_repairable: true,
            pending_decision: Ok(None),
            contents: if is_forbidden {
                Err("Permission denied".into())
            } else {
                Ok(contents)
            },
            from_logs_alone: None,
        }
    }
}

fn all_views() -> impl Iterator<Item = View> {
    (0..VIEWS).map(|hidden| View { hidden })
}

#[test]
fn hiding_facts_never_turns_a_no_go_into_a_go() {
    let migrations = OF_ALL.into_iter().chain(OF_MIGRATIONS).map(|it| (it, true));
    for (fault, is_zookeeper) in migrations.chain(OF_ALL.map(|it| (it, false))) {
        let world = World::new(Some(fault), is_zookeeper);
        let seen = world.judge(View::without(&[]));
        assert_eq!(
            seen.verdict(),
            Verdict::NoGo,
            "{fault:?}\n{}",
            seen.table(0)
        );

        for view in all_views() {
            let report = world.judge(view);
            let is_go = report.verdict() == Verdict::Go;
            let hidden = view.hidden;
            assert!(
                !is_go,
                "{fault:?} {is_zookeeper} {hidden:#b}\n{}",
                report.table(0)
            );
        }
    }
}

#[test]
fn hiding_facts_never_calls_a_healthy_server_stopped_or_damaged() {
    for is_zookeeper in [true, false] {
        let world = World::new(None, is_zookeeper);
        for view in all_views() {
            let mut report = world.judge(view);
            let table = report.table(0);
            let is_accused = ["stopped", "damaged"].iter().any(|it| table.contains(it));
            assert!(!is_accused, "{view:?}\n{table}");

            report.accept(&Gap::ALL);
            assert_eq!(report.verdict(), Verdict::Go, "{view:?}\n{table}");
        }
    }
}

#[test]
fn one_source_of_each_fact_is_enough_for_a_go() {
    use Source::{Admin, Conf, OtherClients, OwnClient, Process, Sessions};

    for (is_zookeeper, hidden) in [
        (true, &[OtherClients, Admin, Conf, Sessions][..]),
        (true, &[OtherClients, Process, Sessions]),
        (false, &[OtherClients, OwnClient, Process]),
    ] {
        let report = World::new(None, is_zookeeper).judge(View::without(hidden));
        assert_eq!(report.verdict(), Verdict::Go, "{}", report.table(0));
    }
}

#[test]
fn a_firewall_that_refuses_every_port_shows_no_stopped_server() {
    let mut facts = World::new(None, false).facts(View::without(&[Source::Process]));
    for ports in facts.members.all.values_mut() {
        ports.election = Fact::Observed(ElectionPort::Closed);
        ports.client = Fact::Observed(ClientPort::Closed);
    }

    let report = judge(&facts);
    assert_eq!(report.verdict(), Verdict::NotVerified);
    assert!(!report.table(0).contains("stopped"));
}

#[test]
fn unread_flags_of_the_next_start_prevent_a_go_unless_oxkeeper_stays() {
    for (is_zookeeper, step, expected) in [
        (true, Step::Start, Verdict::NotVerified),
        (
            false,
            Step::Rollback(Some(Release::current())),
            Verdict::NotVerified,
        ),
        (false, Step::Start, Verdict::Go),
    ] {
        let mut facts = World::new(None, is_zookeeper).facts(View::without(&[]));
        facts.step = step;
        facts.next_start.files = Fact::Unknown("hidden".into());
        assert_eq!(judge(&facts).verdict(), expected, "{step:?}");
    }
}

#[test]
fn a_lagging_log_is_not_blamed_on_the_configuration() {
    let mut facts = World::new(None, false).facts(View::without(&[]));
    let contents = &mut facts.data.as_mut().unwrap().contents;
    contents.as_mut().unwrap().last = Zxid(ZXID.0 - 1);

    let report = judge(&facts);
    let failures = Vec::from_iter(report.messages(Status::Fail));
    assert_eq!(failures.len(), 1);
    assert!(failures[0].ends_with("check its disk and try again"));
    assert!(!failures[0].contains("missing"));
}

#[test]
fn an_observed_difference_cannot_be_accepted() {
    let view = View::without(&[Source::Admin, Source::Conf, Source::Process]);

    for (fault, remedy) in [
        (Fault::SkippedAcls, "set skipACL=yes"),
        (Fault::LongerSessions, "set maxSessionTimeout=90000"),
    ] {
        let mut report = World::new(Some(fault), true).judge(view);
        report.accept(&Gap::ALL);
        assert!(report.messages(Status::Fail).any(|it| it.ends_with(remedy)));
    }
}
