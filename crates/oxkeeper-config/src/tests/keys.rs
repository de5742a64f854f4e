//! Which keys are known, obeyed, without effect yet, or wrong.

use super::*;

#[test]
fn unknown_keys_are_warned_of_with_the_nearest_name() {
    let c = load("tickTme=1\n\nwhatIsThis=2\nzookeeper.snapCount=3\nserver=4");
    assert_eq!(
        warnings(&c),
        [
            "zoo.cfg:1: unknown key tickTme; did you mean tickTime?",
            "zoo.cfg:3: unknown key whatIsThis",
            "zoo.cfg:4: unknown key zookeeper.snapCount; did you mean snapCount?",
            "zoo.cfg:5: unknown key server; did you mean server.N?",
        ]
    );

    let mut inputs = inputs(&base(""));
    inputs.server_jvmflags =
        "-Dzookeeper.clientPort=1 -Dzookeeper.jute.maxbuffer=2 -Dzookeeper.snapCont=3 \
         -Dcom.sun.x=4"
            .to_string();
    assert_eq!(
        warnings(&Configuration::load(&inputs, &|_| None, &mut reading(&[])).unwrap()),
        [
            "SERVER_JVMFLAGS: -Dzookeeper.clientPort has no effect: clientPort is read from the \
             configuration file only",
            "SERVER_JVMFLAGS: -Dzookeeper.jute.maxbuffer has no effect: the name of the property \
             is jute.maxbuffer",
            "SERVER_JVMFLAGS: unknown key -Dzookeeper.snapCont; did you mean snapCount?",
        ]
    );
}

#[test]
fn keys_without_effect_yet_are_named_in_one_warning_and_java_ones_in_none() {
    let mut inputs = inputs(&base(
        "authProvider.1=com.x.One\n\
         nio.numWorkerThreads=4\n\
         sasl.client=false\n\
         jmx.log4j.disable=true",
    ));
    inputs.jvmflags = "-Dzookeeper.authProvider.2=com.x.Two".to_string();
    assert_eq!(
        warnings(&Configuration::load(&inputs, &|_| None, &mut reading(&[])).unwrap()),
        [
            "ignored, because Java classes cannot be loaded: -Dzookeeper.authProvider.2, \
             authProvider.1"
        ]
    );
}

/// A value that is valid while all other keys have their defaults.
fn some_value(row: &OptionDef) -> String {
    match row.kind {
        Kind::Int { min, default, .. } => default.unwrap_or(min.max(1)).to_string(),
        Kind::Float { default, .. } => default.to_string(),
        Kind::Hours { .. } | Kind::Size { .. } => "1".into(),
        Kind::Bool { default } => default.to_string(),
        Kind::Word { word, .. } => word.into(),
        Kind::Choice { allowed, .. } => allowed[allowed.len() - 1].into(),
        Kind::Path { .. } | Kind::Secret => "/x".into(),
        Kind::Text { .. } | Kind::Host { .. } | Kind::List { .. } | Kind::Member => "x".into(),
    }
}

#[test]
fn no_key_is_left_unimplemented() {
    assert!(options::all().all(|row| row.status != Status::NotYet));

    for row in options::all() {
        let key = row.name.replace('*', "x1");
        let port = if key == "secureClientPortAddress" {
            "secureClientPort=2281\n"
        } else {
            ""
        };
        let config = match load_with(&base(&format!("{port}{key}={}", some_value(row))), &[]) {
            Ok(config) => config,
            // Ensemble keys depend on others, and some JVM keys are not allowed in the file.
            Err(_) => continue,
        };

        let keys = warnings(&config)
            .iter()
            .find_map(|w| {
                w.strip_prefix("ignored, because Java classes cannot be loaded: ")
                    .map(str::to_owned)
            })
            .unwrap_or_default();
        let named = keys.split(", ").any(|named| named == key);
        let by_value = row.name == "authProvider.*";
        assert_eq!(named, by_value, "{key}={}", some_value(row));
    }
}

/// They tune the JVM, or are hooks for ZooKeeper's tests.
const SILENTLY_ACCEPTED: &str = "\
    maxResponseCacheSize maxGetChildrenResponseCacheSize watchManagerName watcherCleanThreadsNum \
    watcherCleanThreshold watcherCleanIntervalInSeconds maxInProcessingDeadWatchers \
    bitHashCacheSize nio.directBufferBytes nio.shutdownTimeout intBufferStartingSizeBytes \
    netty.advancedFlowControl.enabled serverCnxnFactory quorum.cnxn.threads.size \
    leader.ackLoggingFrequency learner.asyncSending learner.closeSocketAsync \
    leader.closeSocketAsync forward_learner_requests_to_commit_processor_disabled \
    follower.skipLearnerRequestToNextProcessor commitProcessor.numWorkerThreads \
    commitProcessor.maxReadBatchSize commitProcessor.maxCommitBatchSize \
    commitProcessor.shutdownTimeout multiAddress.reachabilityCheckEnabled \
    multiAddress.reachabilityCheckTimeoutMs kerberos.minReLoginTimeMs kinit ssl.sslProvider \
    metricsProvider.exportJvmInfo metricsProvider.numWorkerThreads metricsProvider.maxQueueSize \
    metricsProvider.workerShutdownTimeoutMs jmx.log4j.disable jmx.log4j.mbean \
    test.allowDiscontinuousProposals controllerPort request_throttler.shutdownTimeout \
    kerberos.shutdownTimeoutMs";

#[test]
fn jvm_keys_are_accepted_silently_from_any_source() {
    for key in SILENTLY_ACCEPTED.split_whitespace() {
        let row = options::all()
            .find(|row| row.name == key)
            .unwrap_or_else(|| panic!("{key} is not known"));
        let value = some_value(row);
        assert_eq!(
            warnings(&load(&format!("{key}={value}"))),
            [""; 0],
            "{key}={value} in the file"
        );
        for property in row.properties() {
            assert_eq!(
                warnings(&with_property("", &property, &value)),
                [""; 0],
                "-D{property}={value}"
            );
        }
    }

    for property in [
        "learner.asyncSending",
        "learner.closeSocketAsync",
        "leader.closeSocketAsync",
    ] {
        let row = options::all()
            .find(|row| row.name == property)
            .expect("known");
        assert!(
            row.properties().iter().any(|name| name == property),
            "{property} is a property without a prefix, too"
        );
    }
}

#[test]
fn only_some_values_of_a_key_have_no_effect() {
    let named = |line: &str| {
        warnings(&load(line))
            .iter()
            .any(|w| w.starts_with("ignored, because Java classes cannot be loaded"))
    };
    let class = |name: &str| format!("org.apache.zookeeper.server.auth.{name}");

    assert!(!named(&format!(
        "authProvider.1={}",
        class("DigestAuthenticationProvider")
    )));
    assert!(!named(&format!(
        "authProvider.1={}",
        class("SASLAuthenticationProvider")
    )));
    assert!(named(&format!(
        "authProvider.1={}",
        class("KeyAuthenticationProvider")
    )));
    assert!(!named(&format!(
        "authProvider.x509={}",
        class("X509AuthenticationProvider")
    )));
    assert!(!named("metricsProvider.className=NullMetricsProvider"));
    assert!(!named(
        "metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider"
    ));
    assert!(!named(
        "metricsProvider.className=org.apache.zookeeper.metrics.impl.DefaultMetricsProvider"
    ));
    assert!(!named("admin.enableServer=true") && !named("admin.enableServer=false"));
}

#[test]
fn a_custom_audit_logger_gets_a_warning() {
    let warns = |class: &str| {
        warnings(&load(&format!(
            "audit.enable=true\naudit.impl.class={class}"
        )))
    };
    assert_eq!(
        warns("org.apache.zookeeper.audit.Slf4jAuditLogger"),
        [""; 0]
    );
    let expected = "audit.impl.class=com.x.Auditor is a Java class and cannot be loaded: \
                    zookeeper_audit.log is written instead";
    assert_eq!(warns("com.x.Auditor"), [expected]);
    assert_eq!(warnings(&load("audit.impl.class=com.x.Auditor")), [""; 0]);
}

#[test]
fn every_key_marked_as_used_is_read() {
    let (_, reader) =
        Configuration::load_with_reader(&inputs(&base("")), &|_| None, &mut reading(&[])).unwrap();
    for row in options::all().filter(|row| row.status == Status::Used) {
        assert!(
            reader.keys_read.contains(row.name),
            "{} is Used but nothing reads it",
            row.name
        );
    }
    for name in &reader.keys_read {
        let status = options::all().find(|row| row.name == *name).unwrap().status;
        // `RequestThrottle` has a public field for this one.
        assert!(
            status == Status::Used || *name == "request_throttler.shutdownTimeout",
            "{name} is {status:?} but is read"
        );
    }
}

#[test]
fn an_observer_that_may_become_a_voter_is_warned_that_it_still_writes() {
    let members = "initLimit=10\n\
                   syncLimit=5\n\
                   server.1=a:1:2:observer\n\
                   server.2=b:1:2\n\
                   server.3=c:1:2\n\
                   syncEnabled=false";
    let warns = |more: &str| {
        let config = Configuration::load(
            &inputs(&base(&format!("{members}\n{more}"))),
            &|_| None,
            &mut reading(&[("/data/myid", "1")]),
        )
        .unwrap();
        warnings(&config)
            .iter()
            .any(|w| w.contains("syncEnabled=false is ignored"))
    };
    assert!(warns("reconfigEnabled=true") && !warns(""));
}
