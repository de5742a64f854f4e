//! Command line of the tests on ensembles of real processes.

#![forbid(unsafe_code)]

use clap::{Parser, Subcommand};
use oxkeeper_compat::Failure;
use oxkeeper_compat::ensemble::cleanup;
use oxkeeper_compat::ensemble::faults::Faults;
use oxkeeper_compat::ensemble::interop::{self, Interop};
use oxkeeper_compat::ensemble::mixed::Mix;
use oxkeeper_compat::ensemble::network::Network;
use oxkeeper_compat::ensemble::pipelined::Pipelined;
use oxkeeper_compat::ensemble::soak::Soak;
use oxkeeper_compat::ensemble::{
    Ensemble, Layout, client_suite, corruption, members, reconfigure, rolling, rollover, secured,
    unreadable,
};
use oxkeeper_compat::servers::{DEFAULT_CANDIDATE, SUPER, ServerKind};
use std::path::PathBuf;
use std::process::{Command, ExitCode};
use std::time::{Duration, Instant};

/// Test ensembles of real servers, of one kind or mixed
///
/// A kind is `ours` or java:VERSION. Prints `ok`, `FAIL` or `skip` for each check. Exits with
/// status 1 if a check fails, and 2 on a usage error.
#[derive(Parser)]
#[command(name = "oxkeeper-ensembles", args_override_self = true)]
struct Args {
    #[command(subcommand)]
    scenario: Scenario,
    /// The kind `ours`: a command with {conf} for its zoo.cfg, or java:VERSION
    #[arg(long, global = true, default_value = DEFAULT_CANDIDATE)]
    candidate: ServerKind,
    /// Selects the requests and faults
    #[arg(long, default_value_t = 1, global = true)]
    seed: u64,
}

#[derive(Subcommand)]
enum Scenario {
    /// One Oxkeeper with two ZooKeepers and the reverse, with an observer: each kind leads, follows
    /// and rejoins
    Mixed {
        /// ZooKeeper releases
        #[arg(long, default_value = "3.9.6,3.9.5,3.8.0", value_delimiter = ',')]
        versions: Vec<String>,
        /// Run only the mixes whose name contains this text
        #[arg(long, default_value = "")]
        only: String,
    },
    /// Pipeline all operations on a mixed ensemble under kills, pauses and (as root) cut links.
    /// Every request must get a response, and the history must be linearizable
    Pipelined {
        /// ZooKeeper releases
        #[arg(long, default_value = "3.9.6,3.9.5,3.8.0", value_delimiter = ',')]
        versions: Vec<String>,
        /// The kind that has one of the three voters
        #[arg(long, default_value = "ours", value_parser = ["ours", "java"])]
        solo: String,
        /// Duration of each run
        #[arg(long, default_value_t = 60)]
        seconds: u64,
    },
    /// Pipeline malformed and valid writes while ZooKeeper leads Oxkeeper servers; all must serve
    /// again
    Unreadable {
        /// ZooKeeper releases
        #[arg(long, default_value = "3.9.6", value_delimiter = ',')]
        versions: Vec<String>,
    },
    /// Roll the zxid over under load, with each kind leading the other
    Rollover {
        /// ZooKeeper releases
        #[arg(long, default_value = "3.9.6", value_delimiter = ',')]
        versions: Vec<String>,
    },
    /// Replace three ZooKeepers with Oxkeeper one by one under load, and back
    Rolling {
        /// ZooKeeper releases
        #[arg(long, default_value = "3.9.6,3.8.0", value_delimiter = ',')]
        versions: Vec<String>,
    },
    /// Upgrade three servers of an earlier release one by one under load, and downgrade them again
    Upgrade {
        /// The command that runs the earlier release on the configuration {conf}
        #[arg(long)]
        from: String,
    },
    /// Move a mixed ensemble to TLS server by server under load, then query it with ZooKeeper's
    /// shell
    Secured {
        /// ZooKeeper releases
        #[arg(long, default_value = "3.9.6", value_delimiter = ',')]
        versions: Vec<String>,
        /// Run only the mixes whose name contains this text
        #[arg(long, default_value = "")]
        only: String,
    },
    /// Change the membership through files and restarts: grow, shrink, replace and promote
    Members {
        /// Kinds of the fourth of five servers; one run for each
        #[arg(long, default_value = "ours,java:3.9.6", value_delimiter = ',')]
        kinds: Vec<String>,
    },
    /// Change the membership with reconfig under load: members join, leave, and change roles and
    /// ports
    Reconfigure {
        /// Kinds of servers 2 and 4 of five; one run for each
        #[arg(long, default_value = "ours,java:3.9.6", value_delimiter = ',')]
        kinds: Vec<String>,
    },
    /// Test the async client and its lock under kills, pauses, cut connections and session expiry
    Client {
        /// Kinds of the three servers; one run for each
        #[arg(long, default_value = "ours,java:3.9.6", value_delimiter = ',')]
        kinds: Vec<String>,
    },
    /// Run our recipes and another library's on the same paths: step by step, then competing under
    /// faults
    Beside {
        /// The other libraries
        #[arg(long, default_value = "curator,kazoo", value_delimiter = ',')]
        kinds: Vec<String>,
        /// Duration of each run
        #[arg(long, default_value_t = 180)]
        seconds: u64,
    },
    /// Kill, pause and restart three servers under load; the history must be linearizable
    Faults {
        /// Duration of each run
        #[arg(long, default_value_t = 60)]
        seconds: u64,
        /// Also cut links; needs root and `ip`
        #[arg(long, default_value = "no", value_parser = ["yes", "no"])]
        network: String,
        /// Kind of the servers
        #[arg(long, default_value = "ours")]
        kind: String,
    },
    /// Run the recipes of Curator, kazoo and our client on five servers under random faults, check
    /// the history, and plot resource use and latency. Start it with tests/soak
    Soak {
        /// Duration of the run
        #[arg(long, default_value_t = 600, value_parser = clap::value_parser!(u32).range(1..))]
        seconds: u32,
        /// Milliseconds that a client waits per request; 0 is full speed
        #[arg(long, default_value_t = 150, value_parser = clap::value_parser!(u64).range(..=150))]
        pace: u64,
        /// Directory for the plot, the samples and the list of faults
        #[arg(long, default_value = "target/soak")]
        output: PathBuf,
    },
    /// Remove or corrupt each data file under load, on one of three servers after the other
    Rot {
        /// Duration of each run
        #[arg(long, default_value_t = 60)]
        seconds: u64,
        /// Kind of the third server; the files of a ZooKeeper are left intact
        #[arg(long, default_value = "ours")]
        third: String,
    },
    /// Start an ensemble, run a command, and exit with its status
    With {
        /// Kinds of the members, each optionally followed by /observer
        #[arg(long, default_value = "ours,ours,ours", value_delimiter = ',')]
        members: Vec<String>,
        /// Client ports; free ones by default
        #[arg(long, value_delimiter = ',')]
        ports: Vec<u16>,
        /// Milliseconds between runs of the reaper
        #[arg(long, default_value_t = 3_600_000)]
        reaper: u32,
        /// In the command, {hosts} is the connect string and {pids} the process IDs
        #[arg(last = true, required = true)]
        command: Vec<String>,
    },
    /// Started by `beside`, as a process that can be paused
    #[command(name = interop::ours::COMMAND, hide = true)]
    ClientProcess { hosts: String },
}

impl Args {
    fn ours(&self) -> ServerKind {
        self.candidate.clone()
    }

    fn kind(&self, text: &str) -> ServerKind {
        if text == "ours" {
            self.ours()
        } else {
            ServerKind::parse(text)
        }
    }
}

/// Counts what failed, and prints.
struct Report {
    failed: usize,
}

impl Report {
    fn line<E: std::fmt::Display>(
        &mut self,
        name: &str,
        started: Instant,
        result: Result<String, E>,
    ) {
        let seconds = started.elapsed().as_secs_f32();
        match result {
            Ok(text) => println!("ok {name}: {text} ({seconds:.1} s)"),
            Err(e) => {
                self.failed += 1;
                // Repeat the cause in the FAIL line, since summaries keep only those lines.
                let text = e.to_string();
                let cause: String = text
                    .lines()
                    .next()
                    .unwrap_or_default()
                    .chars()
                    .take(400)
                    .collect();
                println!("{text}\nFAIL {name}: {cause} ({seconds:.1} s)");
            }
        }
    }

    fn code(&self) -> ExitCode {
        ExitCode::from((self.failed > 0) as u8)
    }
}

fn java(version: &str) -> ServerKind {
    ServerKind::parse(&format!("java:{version}"))
}

fn run_mixed(args: &Args, versions: &[String], only: &str) -> ExitCode {
    let mut report = Report { failed: 0 };
    let seed = args.seed * 1000;
    for version in versions {
        let ours = args.ours();
        let java = java(version);
        let mix = |solo: &ServerKind, pair: &ServerKind, from_log| {
            let observer = solo.clone();
            let solo = solo.clone();
            Mix {
                solo,
                pair: pair.clone(),
                observer,
                from_log,
                seed,
            }
        };

        for mix in [mix(&ours, &java, false), mix(&java, &ours, true)] {
            let name = format!("mixed {version}, {}", mix.name());
            if !name.contains(only) {
                continue;
            }

            let started = Instant::now();
            let mut stages = 0;
            let result = mix.run(&mut |stage| {
                stages += 1;
                println!("ok {name}: {stage}");
            });
            report.line(
                &name,
                started,
                result.map(|()| format!("all {stages} stages")),
            );
        }
    }

    report.code()
}

fn run_pipelined(args: &Args, versions: &[String], solo: &str, seconds: u64) -> ExitCode {
    let mut report = Report { failed: 0 };
    let time = Duration::from_secs(seconds);
    let solo_is_ours = solo == "ours";

    for version in versions {
        let ours = args.ours();
        let java = java(version);
        let (solo, pair) = if solo_is_ours {
            (ours, java)
        } else {
            (java, ours)
        };
        let pipelined = Pipelined {
            solo,
            pair,
            time,
            seed: args.seed,
        };

        let started = Instant::now();
        report.line(
            &format!("pipelined {version}, {}", pipelined.name()),
            started,
            pipelined.run(),
        );
    }

    report.code()
}

fn run_unreadable(args: &Args, versions: &[String]) -> ExitCode {
    let mut report = Report { failed: 0 };
    for version in versions {
        let started = Instant::now();
        let name = format!("unreadable {version}");
        let result = unreadable::run(&java(version), &args.ours(), args.seed, &mut |step| {
            println!("ok {name}: {step}")
        });
        report.line(&name, started, result);
    }

    report.code()
}

fn run_rollover(args: &Args, versions: &[String]) -> ExitCode {
    let mut report = Report { failed: 0 };
    for version in versions {
        let ours = args.ours();
        let java = java(version);
        for (leader, followers) in [(&ours, &java), (&java, &ours)] {
            let started = Instant::now();
            let name = format!("rollover {version}, {} leads", leader.short());
            let result = rollover::run(leader, followers, args.seed, &mut |step| {
                println!("ok {name}: {step}")
            });
            report.line(&name, started, result);
        }
    }

    report.code()
}

fn run_rolling(args: &Args, versions: &[String]) -> ExitCode {
    let mut report = Report { failed: 0 };
    for version in versions {
        let started = Instant::now();
        let name = format!("rolling {version}");
        let result = rolling::run(&java(version), &args.ours(), args.seed, &mut |step| {
            println!("ok {name}: {step}")
        });
        report.line(&name, started, result);
    }

    report.code()
}

fn run_upgrade(args: &Args, from: &str) -> ExitCode {
    let mut report = Report { failed: 0 };
    let started = Instant::now();
    let result = rolling::run(&args.kind(from), &args.ours(), args.seed, &mut |_| {});
    report.line("upgrade and downgrade", started, result);
    report.code()
}

fn run_secured(args: &Args, versions: &[String], only: &str) -> ExitCode {
    let mut report = Report { failed: 0 };
    for version in versions {
        let ours = args.ours();
        let java = java(version);
        for (pair, solo) in [(&ours, &java), (&java, &ours)] {
            let started = Instant::now();
            let name = format!("secured {version}, 2 {} + 1 {}", pair.short(), solo.short());
            if !name.contains(only) {
                continue;
            }

            let result = secured::run(pair, solo, args.seed, &mut |step| {
                println!("ok {name}: {step}")
            });
            report.line(&name, started, result);
        }
    }

    report.code()
}

fn run_members(args: &Args, kinds: &[String]) -> ExitCode {
    let mut report = Report { failed: 0 };
    for text in kinds {
        let other = args.kind(text);
        let started = Instant::now();
        let name = format!("members with {}", other.short());
        let result = members::run(&args.ours(), &other, args.seed, &mut |step| {
            println!("ok {name}: {step}")
        });
        report.line(&name, started, result);
    }

    report.code()
}

fn run_reconfigure(args: &Args, kinds: &[String]) -> ExitCode {
    let mut report = Report { failed: 0 };
    for text in kinds {
        let ours = args.ours();
        let other = args.kind(text);
        let name = format!("reconfigure with {}", other.short());
        let started = Instant::now();
        let kinds = [ours.clone(), other.clone(), ours.clone(), other, ours];
        let result = reconfigure::run(&kinds, args.seed, &mut |step| println!("ok {name}: {step}"));
        report.line(&name, started, result);
    }

    report.code()
}

fn run_client(args: &Args, kinds: &[String]) -> ExitCode {
    let mut report = Report { failed: 0 };
    for text in kinds {
        let kind = args.kind(text);
        let name = format!("client on {}", kind.short());
        let mut started = Instant::now();
        let all = Instant::now();
        let result = client_suite::run(&kind, &mut |stage, verdict| {
            report.line(&format!("{name}: {stage}"), started, verdict);
            started = Instant::now();
        });
        report.line(
            &name,
            all,
            result.map(|()| "every stage was run".to_string()),
        );
    }

    report.code()
}

fn run_interop(args: &Args, kinds: &[String], seconds: u64) -> ExitCode {
    let mut report = Report { failed: 0 };
    let interop = Interop {
        server: args.ours(),
        clients: kinds.to_vec(),
        time: Duration::from_secs(seconds),
        seed: args.seed,
    };

    let all = Instant::now();
    let mut started = all;
    let result = interop.run(&mut |part, verdict| {
        match verdict {
            Some(verdict) => report.line(&format!("beside {part}"), started, verdict),
            None => println!("skip beside {part}"),
        }
        started = Instant::now();
    });

    report.line(
        "beside",
        all,
        result.map(|()| "every part was run".to_string()),
    );
    report.code()
}

fn run_faults(args: &Args, seconds: u64, network: &str, kind: &str) -> ExitCode {
    let mut report = Report { failed: 0 };
    let network = network == "yes";
    let faults = Faults {
        kind: args.kind(kind),
        time: Duration::from_secs(seconds),
        seed: args.seed,
        network,
    };
    let name = if network {
        "faults on links"
    } else {
        "faults on processes"
    };

    if let Some(reason) = network.then(Network::missing).flatten() {
        println!("skip {name}: network namespaces are unavailable: {reason}");
        return ExitCode::SUCCESS;
    }

    let started = Instant::now();
    report.line(name, started, faults.run());
    report.code()
}

fn run_soak(soak: &Soak) -> ExitCode {
    let mut report = Report { failed: 0 };
    let started = Instant::now();
    report.line("soak", started, soak.run(&mut |line| println!("{line}")));
    report.code()
}

fn run_corruption(args: &Args, seconds: u64, third: &str) -> ExitCode {
    let mut report = Report { failed: 0 };
    let other = (third != "ours").then(|| args.kind(third));
    let started = Instant::now();
    let result = corruption::run(
        &args.ours(),
        other.as_ref(),
        Duration::from_secs(seconds),
        args.seed,
    );
    report.line(&format!("rot beside {third}"), started, result);
    report.code()
}

fn layout(args: &Args, members: &[String], ports: &[u16]) -> Layout {
    let mut kinds = Vec::new();
    for text in members {
        let (kind_text, observer) = match text.strip_suffix("/observer") {
            Some(kind) => (kind, true),
            None => (text.as_str(), false),
        };
        kinds.push((args.kind(kind_text), observer));
    }

    let mut layout = Layout::of(kinds);
    layout.client_ports.extend(ports);
    layout
}

fn run_with(
    args: &Args,
    members: &[String],
    ports: &[u16],
    reaper: u32,
    command: &[String],
) -> Result<ExitCode, Failure> {
    let mut layout = layout(args, members, ports);
    layout.snap_count = 100_000;
    layout.extra.push("reconfigEnabled=true".into());
    layout.reaper_interval_ms = reaper;
    let ensemble = Ensemble::start(&layout)?;

    let hosts = ensemble.hosts();
    let pids: Vec<String> = ensemble
        .members
        .iter()
        .filter_map(|m| m.pid())
        .map(|pid| pid.to_string())
        .collect();
    let words: Vec<String> = command
        .iter()
        .map(|word| {
            word.replace("{hosts}", &hosts)
                .replace("{pids}", &pids.join(","))
        })
        .collect();

    let status = Command::new(&words[0])
        .args(&words[1..])
        .env("ZK_HOSTS", &hosts)
        .env("ZK_SUPER", SUPER)
        .status();
    let status = status.map_err(|e| Failure(format!("{}: {e}", words[0])))?;
    if !status.success() {
        eprintln!("{}", ensemble.state());
    }
    Ok(ExitCode::from(status.code().unwrap_or(1) as u8))
}

fn main() -> ExitCode {
    cleanup::install();

    let args = &Args::parse();
    match &args.scenario {
        Scenario::Mixed { versions, only } => run_mixed(args, versions, only),
        Scenario::Pipelined {
            versions,
            solo,
            seconds,
        } => run_pipelined(args, versions, solo, *seconds),
        Scenario::Unreadable { versions } => run_unreadable(args, versions),
        Scenario::Rollover { versions } => run_rollover(args, versions),
        Scenario::Rolling { versions } => run_rolling(args, versions),
        Scenario::Upgrade { from } => run_upgrade(args, from),
        Scenario::Secured { versions, only } => run_secured(args, versions, only),
        Scenario::Members { kinds } => run_members(args, kinds),
        Scenario::Reconfigure { kinds } => run_reconfigure(args, kinds),
        Scenario::Client { kinds } => run_client(args, kinds),
        Scenario::Beside { kinds, seconds } => run_interop(args, kinds, *seconds),
        Scenario::Faults {
            seconds,
            network,
            kind,
        } => run_faults(args, *seconds, network, kind),
        Scenario::Soak {
            seconds,
            pace,
            output,
        } => run_soak(&Soak {
            kind: args.ours(),
            time: Duration::from_secs(u64::from(*seconds)),
            pace: Duration::from_millis(*pace),
            seed: args.seed,
            output: output.clone(),
        }),
        Scenario::Rot { seconds, third } => run_corruption(args, *seconds, third),
        Scenario::With {
            members,
            ports,
            reaper,
            command,
        } => run_with(args, members, ports, *reaper, command).unwrap_or_else(|message| {
            eprintln!("oxkeeper-ensembles: {message}");
            ExitCode::from(2)
        }),
        Scenario::ClientProcess { hosts } => {
            interop::ours::run(hosts);
            ExitCode::SUCCESS
        }
    }
}
