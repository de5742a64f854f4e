"""The settings of published deployments, each with what its applications use.

Addresses, ports, absolute paths and time limits are the test's own. The Prometheus provider is left out, because the
tests' ZooKeeper lacks its jar. The releases are spread over all branches, and need not be the sources' own. Where a
source leaves JVM options to the operator, they are the test's too.
"""

from dataclasses import dataclass

from harness.admin import digest

from . import clients as use

PROVIDERS = "org.apache.zookeeper.server.auth"
SASL_PROVIDER = f"{PROVIDERS}.SASLAuthenticationProvider"
JAAS = "-Djava.security.auth.login.config={shared}/jaas.conf"
PURGE = "autopurge.snapRetainCount=3 autopurge.purgeInterval=1"
NETTY = "serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory"
WORDS = "4lw.commands.whitelist"
ADMIN_GUIDE = "apache/zookeeper: zookeeperAdmin.md"


def stores(prefix, name="member"):
    return f"{prefix}.keyStore.location={{shared}}/{name}.pem {prefix}.trustStore.location={{shared}}/{name}-trusted.pem"


@dataclass(frozen=True)
class Deployment:
    name: str
    source: str
    release: str
    # Lines of zoo.cfg, separated by spaces.
    settings: str = ""
    uses: tuple = ()
    size: int = 1
    # What follows the ports in a server line. A standalone server has a line only if this is set.
    line_end: str | None = None
    # Otherwise each server has its own address, and all have the same ports.
    is_on_one_host: bool = False
    lists_itself_as_wildcard: bool = False
    has_dynamic_file: bool = False
    has_observer: bool = False
    requires_sasl: bool = False
    # ZooKeeper's JVM options, and the variable in which Oxkeeper's environment has them, if any.
    flags: str = ""
    variable: str | None = "SERVER_JVMFLAGS"
    changes_directory: bool = False
    # Texts of the expected failures, and the lines that remedy them. Flags are remedied by passing them.
    failures: tuple = ()
    remedy: str | None = None
    # What clients begin to do once Oxkeeper runs, and the text of the failure that a rollback then has.
    later: tuple | None = None


DEPLOYMENTS = [
    Deployment(
        "sample", "apache/zookeeper: conf/zoo_sample.cfg", "3.4.14", uses=(use.RUOK,),
        failures=("responds to ruok", "no snapshot yet"), remedy=f"{WORDS}=* snapshot.trust.empty=true",
        later=(use.create2, "create2"),
    ),
    Deployment(
        "statefulset", "kow3ns/kubernetes-zookeeper: docker/scripts/start-zookeeper", "3.4.14",
        "dataLogDir={dir}/wal maxClientCnxns=60 minSessionTimeout=4000 maxSessionTimeout=40000 autopurge.purgeInteval=0",
        uses=(use.RUOK, use.MNTR), size=3, failures=("responds to ruok",), remedy=f"{WORDS}=ruok,mntr,stat,conf",
    ),
    Deployment(
        "humio", "humio/ansible-zookeeper: templates/zoo.cfg.j2", "3.4.14",
        f"{WORDS}=* admin.enableServer=false snapshot.trust.empty=false", uses=(use.RUOK, *use.CLOSED_NODES), size=3,
    ),
    Deployment(
        "bigtop", "apache/bigtop: hadoop_zookeeper/templates/zoo.cfg", "3.5.10",
        "maxClientCnxns=50 autopurge.purgeInterval=24", uses=use.CLOSED_NODES, size=3,
    ),
    Deployment(
        "official-image", "31z4/zookeeper-docker: 3.5.9/docker-entrypoint.sh", "3.5.10",
        "dataLogDir={dir}/wal autopurge.purgeInterval=0 maxClientCnxns=60 standaloneEnabled=true", line_end=";{port}",
    ),
    Deployment("flink", "apache/flink: flink-bin/conf/zoo.cfg", "3.5.10", uses=(use.CONTAINERS,), line_end=""),
    Deployment(
        "druid", "apache/druid: examples/conf/zk/zoo.cfg", "3.5.10",
        "dataDir=var/zk autopurge.snapRetainCount=5 autopurge.purgeInterval=1", uses=(use.CONTAINERS,),
        changes_directory=True, failures=("make dataDir and dataLogDir absolute",), remedy="dataDir={dir}/var/zk",
    ),
    Deployment(
        "kafka-system-tests", "apache/kafka: tests/kafkatest/services/templates/zookeeper.properties", "3.5.10",
        "maxClientCnxns=0 quorumListenOnAllIPs=true", size=3, is_on_one_host=True,
    ),
    Deployment(
        "dolphinscheduler", "apache/dolphinscheduler: deploy/docker/docker-compose.yml", "3.6.4",
        f"{WORDS}=srvr,ruok,wchs,cons", uses=(use.RUOK, use.CONTAINERS),
    ),
    Deployment(
        "pravega", "pravega/zookeeper-operator: pkg/zk/generators.go", "3.6.4",
        f"{WORDS}=cons,envi,conf,crst,srvr,stat,mntr,ruok standaloneEnabled=false reconfigEnabled=true skipACL=yes",
        uses=(use.RUOK, use.DIGEST, use.ANONYMOUS_EXISTS), size=3, line_end=":participant;{host}:{port}",
        has_dynamic_file=True,
    ),
    Deployment(
        "nifi", "apache/nifi: conf/zookeeper.properties", "3.6.4",
        "dataDir=./state/zookeeper autopurge.purgeInterval=24 autopurge.snapRetainCount=30", uses=(use.CONTAINERS,),
    ),
    Deployment(
        "observers", "apache/zookeeper: zookeeperObservers.md", "3.6.4", size=4, has_observer=True,
    ),
    Deployment(
        "wikimedia", "wikimedia/operations-puppet: modules/zookeeper/templates/zoo.cfg.erb", "3.6.4", "maxClientCnxns=0",
        uses=(use.MNTR,), size=3, flags=f"-Dzookeeper.{WORDS}=*", variable=None, failures=("responds to ruok",), remedy="",
    ),
    Deployment(
        "bookkeeper", "apache/bookkeeper: conf/zookeeper.conf", "3.7.2",
        f"dataDir=data/zookeeper dataLogDir=data/zookeeper/txlog adminPort=9990 globalOutstandingLimit=1000 {PURGE} "
        "maxClientCnxns=100 electionAlg=3 leaderServes=yes skipACL=no standaloneEnabled=false",
        uses=use.CLOSED_NODES, line_end=":participant;{host}:{port}",
    ),
    Deployment("accumulo", "apache/fluo-uno: conf/zookeeper/zoo.cfg", "3.7.2", "maxClientCnxns=100", uses=use.CLOSED_NODES),
    Deployment(
        "plug-in", "apache/zookeeper: zookeeperProgrammers.md", "3.7.2", f"authProvider.1={PROVIDERS}.KeyAuthenticationProvider",
        uses=(use.PLUG_IN,), failures=("scheme key",),
    ),
    Deployment(
        "super-user", ADMIN_GUIDE, "3.7.2", uses=(use.DIGEST, use.SUPER_USER), variable=None,
        flags=f"-Dzookeeper.DigestAuthenticationProvider.superDigest={digest('super')}",
        failures=("superDigest",), remedy="",
    ),
    Deployment(
        "sha-256", ADMIN_GUIDE, "3.7.2", uses=(use.DIGEST,), variable=None,
        flags="-Dzookeeper.DigestAuthenticationProvider.digestAlg=SHA-256", failures=("another algorithm",), remedy="",
    ),
    Deployment(
        "debian", "Debian's zookeeperd 3.8.0: /etc/init.d/zookeeper", "3.8.0", uses=(use.LARGE_NODE, *use.CLOSED_NODES),
        flags="-Dzookeeper.root.logger=INFO,ROLLINGFILE -Djute.maxbuffer=4000000", variable="JAVA_OPTS",
        failures=("/large has 1500000 bytes",), remedy="",
    ),
    Deployment(
        "ansible-shipyard", "AnsibleShipyard/ansible-zookeeper: templates/zoo.cfg.j2", "3.8.3",
        f"dataLogDir={{dir}}/wal {PURGE} preAllocSize=65536 snapCount=100000 leaderServes=yes", uses=use.CLOSED_NODES, size=3,
    ),
    Deployment(
        "ttl", ADMIN_GUIDE, "3.8.3", uses=(use.TTL_NODES,), flags="-Dzookeeper.extendedTypesEnabled=true", variable=None,
        failures=("TTL nodes",), remedy="",
    ),
    Deployment(
        "kafka", "apache/kafka: config/zookeeper.properties", "3.8.4", "maxClientCnxns=0 admin.enableServer=false",
        uses=use.CLOSED_NODES, flags="-Xms64m -XX:MaxGCPauseMillis=20", variable="KAFKA_OPTS",
    ),
    Deployment(
        "altinity", "Altinity/clickhouse-operator: zookeeper-3-nodes.yaml", "3.8.4",
        f"maxClientCnxns=2000 maxTimeToWaitForEpoch=2000 maxSessionTimeout=60000000 snapCount=3000000 {WORDS}=* skipACL=true "
        "standaloneEnabled=false fastleader.maxNotificationInterval=10000 group.1=1:2:3 weight.1=10 weight.2=1 weight.3=1",
        uses=(use.RUOK, use.LARGE_NODE), size=3, flags="-Djute.maxbuffer=8388608", failures=("risks an outage",),
    ),
    Deployment(
        "canonical", "canonical/zookeeper-operator: src/managers/config.py", "3.8.4",
        f"reconfigEnabled=true standaloneEnabled=false {WORDS}=mntr,srvr,stat,ruok authProvider.sasl={SASL_PROVIDER} "
        "quorum.auth.enableSasl=true quorum.auth.learnerRequireSasl=true quorum.auth.serverRequireSasl=true "
        "enforce.auth.enabled=true enforce.auth.schemes=sasl sessionRequireClientSASLAuth=true",
        uses=(use.SASL, use.RUOK), size=3, line_end=":participant;{host}:{port}", has_dynamic_file=True, requires_sasl=True,
        flags=f"-Dzookeeper.requireClientAuthScheme=sasl -Dzookeeper.superUser=super {JAAS}",
    ),
    Deployment(
        "quorum-tls-with-names", ADMIN_GUIDE, "3.8.4", f"sslQuorum=true {NETTY} {stores('ssl.quorum', 'named')}",
        size=3, line_end=";{port}", is_on_one_host=True, lists_itself_as_wildcard=True,
        failures=("TLS handshake with server",), remedy="ssl.quorum.hostnameVerification=false",
    ),
    Deployment(
        "strimzi", "Strimzi, as in tests/kubernetes/strimzi", "3.8.4",
        f"{WORDS}=* standaloneEnabled=false {NETTY} ssl.clientAuth=need ssl.quorum.clientAuth=need sslQuorum=true "
        f"secureClientPortAddress={{host}} secureClientPort={{secure_port}} {stores('ssl')} {stores('ssl.quorum')}",
        uses=(use.RUOK, use.X509), size=3, line_end=":participant;{host}:{port}", is_on_one_host=True,
        lists_itself_as_wildcard=True, flags="-Dzookeeper.skipACL=yes -Dzookeeper.electionPortBindRetry=0",
    ),
    Deployment(
        "stackable", "Stackable, as in tests/kubernetes/stackable", "3.9.5",
        f"authProvider.x509={PROVIDERS}.X509AuthenticationProvider client.portUnification=true {NETTY} sslQuorum=true "
        f"ssl.quorum.clientAuth=need ssl.quorum.hostnameVerification=true {stores('ssl')} {stores('ssl.quorum')}",
        uses=(use.DIGEST,), size=3, line_end=";{host}:{port}",
    ),
    Deployment(
        "solr", "apache/solr: deployment-guide/pages/zookeeper-ensemble.adoc", "3.9.5", "admin.enableServer=false",
        uses=(use.LARGE_NODE,), size=3, flags="-Djute.maxbuffer=0x200000",
    ),
    Deployment(
        "solr-with-small-nodes", "apache/solr: deployment-guide/pages/zookeeper-ensemble.adoc", "3.9.5",
        "admin.enableServer=false", flags="-Djute.maxbuffer=0x200000", variable=None,
    ),
    Deployment(
        "kafka-with-sasl", "paralun/belajar-kafka: authentication/sasl_plain.md", "3.9.6",
        f"authProvider.1={SASL_PROVIDER} requireClientAuthScheme=sasl jaasLoginRenew=3600000", uses=(use.SASL,),
        flags=f"{JAAS} -Dzookeeper.fips-mode=false", variable="KAFKA_OPTS",
        failures=("scheme sasl", "lacks: java.security.auth.login.config"), remedy="",
    ),
    Deployment(
        "pulsar", "apache/pulsar: conf/zookeeper.conf", "3.9.6",
        f"dataDir=data/zookeeper {PURGE} forceSync=yes sslQuorum=false portUnification=false", changes_directory=True,
        failures=("make dataDir and dataLogDir absolute",), remedy="dataDir={dir}/data/zookeeper",
    ),
    Deployment(
        "compose", "the official image's compose file, as in packaging/docker-compose.yaml", "3.9.6", "dataLogDir={dir}/wal",
        uses=use.CLOSED_NODES, size=3, line_end=";{port}", is_on_one_host=True, lists_itself_as_wildcard=True,
    ),
    Deployment("sample-3.9.7", "apache/zookeeper: conf/zoo_sample.cfg, with three servers", "3.9.7", uses=use.CLOSED_NODES, size=3),
    Deployment("sample-3.10", "apache/zookeeper: conf/zoo_sample.cfg, with three servers", "3.10.0", uses=use.CLOSED_NODES, size=3),
]  # fmt: skip
