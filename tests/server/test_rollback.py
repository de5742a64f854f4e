"""`check --rollback` prints GO if ZooKeeper takes over from Oxkeeper and clients notice nothing.

Each case runs Oxkeeper, then the check, then ZooKeeper on the same files. It names the text of the
expected failure, or GO.
"""

import contextlib
import json
import os
import re
import signal
import ssl
import subprocess
import urllib.request
import zipfile

import pytest

from harness.builds import zookeeper_classpath
from harness.certificates import EC, certificate
from harness.checks import TIMEOUT, wait
from harness.environment import OXKEEPER, ZOOKEEPER, run_binary
from harness.launcher import QUICK_JVM, ROOT, Server, command, form_ensemble, query, start_all
from harness.ports import HOST
from harness.wire import CREATE2, OPEN_ACL, SASL, Client, auth, create, get_data, jute, set_data

pytestmark = pytest.mark.needs("zookeeper")
full = pytest.mark.full

GO = None
BOM = "\ufeff"
NETTY = "serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory"
PROVIDERS = "org.apache.zookeeper.server.auth"
JAAS_FLAG = "-Djava.security.auth.login.config=jaas.conf"
DIGEST_MODULE = f"{PROVIDERS}.DigestLoginModule required"


def cases(names, short=(), long=()):
    return pytest.mark.parametrize(names, [*short, *(pytest.param(*case, marks=full) for case in long)])


def new_server(scope, myid=1):
    lines = ["admin.enableServer=false", "maxClientCnxns=17", "maxSessionTimeout=3600000"]
    server = Server(scope, *lines, program=OXKEEPER, myid=myid)
    set_flags(server, "")
    server.configure()
    return server


@pytest.fixture
def server(scope):
    return new_server(scope)


def set_flags(server, flags):
    server.variables |= {"SERVER_JVMFLAGS": f"{QUICK_JVM} {flags}", "LC_ALL": "C.UTF-8"}


def findings(server, status="fail", *words):
    environment = os.environ | server.variables
    result = run_binary("check", "--rollback", "--json", *words, server.config, cwd=server.dir, env=environment)
    report = json.loads(result.stdout)
    assert result.returncode == {"go": 0, "no-go": 1}[report["verdict"]], report
    return "\n".join(item["message"] for item in report["findings"] if item["status"] == status)


def assert_verdict(failures, expected):
    if expected is GO:
        assert not failures
    else:
        assert expected in failures


def run_oxkeeper(server, probe=None):
    """Leaves a session with an ephemeral node."""
    server.start().wait()
    client = server.client()
    client.create("/node", ephemeral=True)
    if probe:
        probe(server)
    server.stop(signal.SIGTERM)
    return client


def assert_takeover(server, client, expected, probe=None, release=None):
    failures = findings(server, "fail", *([f"--to={release}"] if release else []))
    zookeeper = command(release) if release else ZOOKEEPER

    # After some errors, the JVM neither serves nor exits.
    timeout = TIMEOUT if expected is GO else 40
    # A server that exits, an expired session and a failed request are all runtime errors.
    errors = (RuntimeError, OSError, AssertionError)
    with contextlib.nullcontext() if expected is GO else pytest.raises(errors):
        server.start([*zookeeper, server.config]).wait(timeout=timeout)
        assert "maxClientCnxns=17" in server.query("conf")
        assert server.client(resume=client).exists("/node")
        server.client().create("/written-by-zookeeper")
        if probe:
            probe(server)

    assert_verdict(failures, expected)


def roll_back(server, expected, probe=None, release=None):
    assert_takeover(server, run_oxkeeper(server, probe), expected, probe, release)


@cases(
    "line, expected",
    short=[("autopurge.purgeInterval=12", GO), ("autopurge.purgeInterval=12h", "without a unit")],
    long=[
        *((f"autopurge.purgeInterval=90{unit}", "hours") for unit in ["ms", " s", "m", "d"]),
        ("autopurge.snapRetainCount=9999999999", "invalid value"),
        ("quorum.cnxn.threads.size=many", "invalid value"),
        ("multiAddress.reachabilityCheckEnabled=yes", "invalid value"),
        ("metricsProvider.className=DefaultMetricsProvider", "full class name"),
        ("serverCnxnFactory=NettyServerCnxnFactory", "full class name"),
        ("serverCnxnFactory=netty", "full name"),
        ("watchManagerName=WatchManagerOptimized", "full class name"),
        ("DigestAuthenticationProvider.digestAlg=SHA3256", "spelling"),
        ("DigestAuthenticationProvider.digestAlg=sha256", GO),
        ("connection_throttle_drop_increase=0,5", "invalid value"),
        ("connection_throttle_tokens=-1", "refuse every connection"),
        ("pathStats.sampleRate=10%", "invalid value"),
        ("pathStats.slotCapacity=-1", "invalid value"),
        ("snapshot.compression.method=GZ", GO),
        ("snapshot.compression.method=zstd", GO),
        ("dynamicConfigFile=", "empty value"),
        ("dataDir=.", "one character"),
        ("group=zookeeper", "hierarchical"),
        ("preAllocSize=64M", GO),
        ("ssl.clientHostnameVerification=true\nssl.ciphersuites=", GO),
        ("enforce.auth.enabled=true\nenforce.auth.schemes=digest,,ip", "empty item"),
        ("standaloneEnabled=false\nclientPortAddress=localhost\n{member};{port}", "another client address"),
        ("standaloneEnabled=false\nclientPortAddress=localhost\n{member};127.0.0.1:{port}", GO),
        ("admin.enableServer=true\nadmin.serverAddress=127.0.0.1\nadmin.serverPort={port}", "same port"),
        ("dataLogDir=", "empty value"),
        ("tickTime=2000\u00a0", "Latin-1"),
        ("tickTime=+02000 \t", GO),
        ("dataDir=./donn\u00e9es", "Latin-1"),
        ("dataDir=./donn\\u00e9es", GO),
    ],
)
def test_values(server, line, expected):
    server.configure(line.format(member=server.member(), port=server.port))
    roll_back(server, expected)


@cases(
    "mode, expected",
    short=[("require", "would expire")],
    long=[("issue", "would expire"), ("accept", GO)],
)
def test_session_secret(server, mode, expected):
    (server.dir / "secret").write_text(os.urandom(32).hex())
    server.configure("sessionSecretFile=secret", f"sessionSecretMode={mode}")
    roll_back(server, expected)


def write_large_node(server):
    client = server.client()
    client.create(f"/large-{client.session}", "x" * 2_500_000)


def read_keeper_flags(server):
    server.client().call(get_data("/keeper/feature_flags"))


def name_the_ensemble(server):
    server.client().call(auth("ensemble", "prod"))


def begin_digest_login(server):
    assert b"nonce" in server.client().call((SASL, jute("")))


ENSEMBLE_PROVIDER = "ensembleAuthName=prod\nauthProvider.1={}EnsembleAuthenticationProvider"


@cases(
    "lines, flags, probe, expected",
    long=[
        ("jute.maxbuffer=3000000", "", write_large_node, "ignores this key"),
        ("jute.maxbuffer=3000000", "-Djute.maxbuffer=3000000", write_large_node, GO),
        ("keeperExtensions=true", "", read_keeper_flags, "Keeper's extensions"),
        ("", "-Dzookeeper.keeperExtensions=true", read_keeper_flags, "Keeper's extensions"),
        ("ensembleAuthName=prod", "", name_the_ensemble, "authProvider.ensemble"),
        (ENSEMBLE_PROVIDER.format(""), "", name_the_ensemble, "full class name"),
        (ENSEMBLE_PROVIDER.format(f"{PROVIDERS}."), "", name_the_ensemble, GO),
        ("jute.maxbuffer=4194304", "-Djute.maxbuffer=0x400000", write_large_node, GO),
        ("", "--add-opens java.base/java.lang=ALL-UNNAMED", None, GO),
        ("", "-Dreadonlymode.enabled=TRUE", None, GO),
        ("", "-Djava.security.auth.login.config=", None, "empty value"),
        ("", "-Dname=two words", None, "not an option"),
    ],
)
def test_features(server, lines, flags, probe, expected):
    server.configure(lines)
    set_flags(server, flags)
    roll_back(server, expected, probe)


@cases(
    "text, expected",
    long=[
        ("-Djute.maxbuffer=3000000\r\n", GO),
        (f"{BOM}-Djute.maxbuffer=3000000", "byte order mark"),
        ('-Djute.maxbuffer="3000000 "', "spaces"),
    ],
)
def test_argument_file(server, text, expected):
    (server.dir / "options").write_text(text)
    set_flags(server, "@options")
    roll_back(server, expected, write_large_node)


@cases(
    "prefix, line, flags, expected",
    long=[
        ("", "", JAAS_FLAG, GO),
        ("", "fips-mode=true", JAAS_FLAG, "fips-mode=false"),
        (BOM, "", JAAS_FLAG, "byte order mark"),
        ("", JAAS_FLAG.removeprefix("-D"), "", "ignores this key"),
    ],
)
def test_client_login(server, prefix, line, flags, expected):
    (server.dir / "jaas.conf").write_text(f'{prefix}Server {{ {DIGEST_MODULE} user_a="b"; }};')
    server.configure("fips-mode=false", line)
    set_flags(server, flags)
    roll_back(server, expected, begin_digest_login)


@cases("release, expected", long=[("3.9.5", GO), ("3.9.6", "fips-mode=false")])
def test_client_login_in_fips_mode(server, release, expected):
    (server.dir / "jaas.conf").write_text(f'Server {{ {DIGEST_MODULE} user_a="b"; }};')
    set_flags(server, JAAS_FLAG)
    roll_back(server, expected, begin_digest_login, release)


@cases(
    "name, template, encoding, expected",
    short=[("zoo.cfg", "{}", "utf-16", "UTF-16")],
    long=[
        ("zoo.cfg", "{}", "utf-16-be", "UTF-16"),
        ("zoo.cfg", "{}", "utf-8-sig", "byte order mark"),
        ("zoo.cfg", "# caf\u00e9\r\n{}", "utf-8-sig", GO),
        ("zoo.cfg", "\u00a0{}", "latin-1", "invisible"),
        ("zoo.cfg", "{}\ncnxTimeout=0x1000", "ascii", "decimal"),
        ("zoo.cfg", "{}\ncnxTimeout=5s", "ascii", "decimal"),
        ("members", "{}", "utf-16", "UTF-16"),
        ("members", "# members\n{}", "utf-8-sig", "byte order mark"),
        ("members", "{} ", "ascii", "spaces"),
        ("members", "{}: participant ", "ascii", GO),
        ("members", "{} ;{client}", "ascii", "spaces"),
        ("members", "{};{client} ", "ascii", "spaces"),
        ("members", "{}:PARTICIPANT;{client};\r\n", "ascii", GO),
        ("members", "{}\ngroup.1=1 ", "ascii", "spaces"),
        ("data/myid", "{}", "utf-16", "UTF-16"),
        ("data/myid", "{}", "utf-8-sig", "byte order mark"),
        ("data/myid", "{} \n", "ascii", "spaces"),
        ("data/myid", "0{}\r\n\r\n", "ascii", GO),
    ],
)
def test_files(server, name, template, encoding, expected):
    (server.dir / "members").write_text(server.member())
    # ZooKeeper cannot do without this key, so it shows whether the first line is read.
    server.lines.insert(0, "initLimit=10")
    server.configure("standaloneEnabled=false", "dynamicConfigFile=./members")

    file = server.dir / name
    text = template.format(file.read_text().strip(), client=f"{HOST}:{server.port}")
    file.write_bytes(text.encode(encoding))
    roll_back(server, expected)


def make_stores(owner, key_command=EC, name=f"IP:{HOST}"):
    certificate(owner, "tls", name, days=30, key_command=key_command, options="-subj /CN=test")
    script = """mv tls.pem key.pem
        cp tls.crt ca.crt
        cp tls.crt trust.pem
        openssl pkcs12 -export -in key.pem -passout pass:secret -out key.p12"""
    subprocess.run(["sh", "-ec", script], cwd=owner.dir, check=True, timeout=TIMEOUT)


def connect_with_tls(server):
    context = ssl.create_default_context(cafile=server.dir / "trust.pem")
    context.load_cert_chain(server.dir / "key.pem")
    Client(server.secure_port, tls=context).close()


@pytest.mark.needs("openssl")
@cases(
    "key_command, lines, expected",
    long=[
        (EC, "", GO),
        (EC, "ssl.keyStore.location=key.p12\nssl.keyStore.password=secret", GO),
        (EC, "ssl.keyStore.type=pem\nssl.clientAuth=Need", GO),
        (EC, "ssl.enabledProtocols=TLSv1.2,TLSv1.3", GO),
        (EC, "ssl.enabledProtocols=TLSv1.2, TLSv1.3", "without spaces"),
        (EC, "ssl.ciphersuites=", "without spaces"),
        (EC, "ssl.ciphersuites=TLS_AES_128_GCM_SHA256,TLS_AES_128_CCM_SHA256", "CCM"),
        (EC, "ssl.ciphersuites=TLS_AES_128_GCM_SHA256,TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA384", GO),
        (EC, "ssl.sslProvider=jdk", "upper case"),
        (EC, "ssl.clientAuth=required", "invalid value"),
        (EC, NETTY.replace("Netty", "NIO"), "serves TLS only"),
        (EC, "ssl.keyStore.location=.", "directory"),
        (EC, "ssl.trustStore.location=.", "directory"),
        (EC, "ssl.keyStore.password=unused", "remove the password"),
        (EC, "ssl.clientHostnameVerification=true", "fips-mode"),
        (EC, "ssl.clientHostnameVerification=true\nfips-mode=false", GO),
        (EC, "{member};{host}:{port};{host}:{secure_port}", "TLS port"),
        (f"{EC} | openssl ec", "", "PKCS #8"),
        ("openssl genrsa -traditional 2048", "", "PKCS #8"),
        ("openssl genpkey -algorithm ed25519", "", "Ed25519"),
    ],
)
def test_client_tls(server, key_command, lines, expected):
    make_stores(server, key_command)
    roll_back_with_tls(server, lines, expected)


@pytest.mark.needs("openssl")
@cases("release, expected", long=[("3.8.4", "only the last"), ("3.9.5", "only the last"), ("3.9.6", GO)])
def test_a_renewed_ca_in_a_pem_file(server, release, expected):
    make_stores(server)
    certificate(server, "new", days=30, options="-subj /CN=test")
    subprocess.run("cat ca.crt new.crt >both.pem", shell=True, cwd=server.dir, check=True)
    roll_back_with_tls(server, "ssl.trustStore.location=both.pem", expected, release)


def roll_back_with_tls(server, lines, expected, release=None):
    server.configure(
        NETTY,
        f"secureClientPortAddress={HOST}\nsecureClientPort={server.secure_port}",
        "ssl.keyStore.location=key.pem\nssl.trustStore.location=trust.pem",
        lines.format(member=server.member(), host=HOST, **vars(server)),
    )
    roll_back(server, expected, connect_with_tls, release)


EXPORT = "openssl pkcs12 -export -in key.pem -out key.p12 -passout pass:"
ENCRYPT = "cp tls.crt locked.pem; openssl pkcs8 -topk8 -in tls.key -passout pass:secret >>locked.pem"
IMPORT = "keytool -importcert -noprompt -file ca.crt -keystore trust.jks -storetype JKS -storepass secret"
P12 = "ssl.keyStore.location=key.p12\nssl.keyStore.password"
LOCKED = "ssl.keyStore.location=locked.pem\nssl.keyStore.password=secret"


@pytest.mark.needs("openssl")
@cases(
    "script, lines, expected",
    long=[
        (ENCRYPT, LOCKED, "PBES2"),
        (f"{ENCRYPT} -v1 PBE-SHA1-3DES", LOCKED, GO),
        (f"{EXPORT}s\u00e9cret", f"{P12}=s\\u00e9cret", "ASCII password"),
        (f"{EXPORT}secret -keypbe NONE", f"{P12}=secret", "unencrypted key"),
        (f"{EXPORT}secret -keypbe aes-192-cbc", f"{P12}=secret", "AES-192"),
        (r"printf 'secret\r\n' >password", f"{P12}Path=password", "carriage return"),
        ("echo secret >password", f"{P12}Path=password", GO),
        (IMPORT, "ssl.trustStore.location=trust.jks", "without its password"),
        (IMPORT, "ssl.trustStore.location=trust.jks\nssl.trustStore.password=secret", GO),
    ],
)
def test_store_encryption(server, script, lines, expected):
    make_stores(server)
    subprocess.run(["sh", "-ec", script], cwd=server.dir, check=True, timeout=TIMEOUT)
    roll_back_with_tls(server, lines, expected)


HTTPS = "admin.forceHttps=true\nssl.quorum.keyStore.location=key.pem\n"
QUORUM_TRUST = "ssl.quorum.trustStore.location=trust.pem"


@pytest.mark.needs("openssl")
@cases(
    "key_command, lines, expected",
    long=[
        (EC, "admin.commandURL=/commands", GO),
        (EC, "admin.commandURL=commands", "slash"),
        (EC, "admin.commandURL=/commands/", "slash"),
        (EC, HTTPS + QUORUM_TRUST, GO),
        (EC, HTTPS, "needs a trust store"),
        (f"{EC} | openssl ec", HTTPS + QUORUM_TRUST, "PKCS #8"),
    ],
)
def test_admin_server(server, key_command, lines, expected):
    make_stores(server, key_command)
    server.configure(
        "admin.enableServer=true", f"admin.serverAddress={HOST}", f"admin.serverPort={server.secure_port}", lines
    )

    def run_command(server):
        url = f"{'https' if HTTPS in lines else 'http'}://{HOST}:{server.secure_port}/commands/ruok"
        context = ssl.create_default_context(cafile=server.dir / "trust.pem")
        urllib.request.urlopen(url, context=context, timeout=TIMEOUT).close()

    roll_back(server, expected, run_command)


@pytest.mark.parametrize(
    "line, expected",
    [("httpPort=0", GO), ("httpPort=-1", "this port"), ("httpsPort=0", "plain HTTP"), ("maxQueueSize=0", "positive")],
)
def test_prometheus_settings(server, line, expected):
    """Runs only the check, because the tests' ZooKeeper lacks this provider."""
    provider = "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider"
    server.configure(f"metricsProvider.className={provider}", f"metricsProvider.{line}")
    assert_verdict(findings(server), expected)
    assert ("without a port" in findings(server, "fail", "--to", "3.10.0")) != line.endswith("Port=0")


@pytest.mark.parametrize("line, expected", [("", "ssl.crl=false"), ("ssl.crl=false", GO)])
def test_revocation_property_of_the_jvm(server, line, expected):
    """Runs only the check. The expectations come from 3.10.0's X509Util."""
    server.configure(
        f"secureClientPort={server.secure_port}\nssl.clientAuth=none",
        f"ssl.keyStore.location={ROOT}/crates/oxkeeper-tls/tests/stores/member.p12\nssl.keyStore.password=secret",
        line,
    )
    set_flags(server, "-Dcom.sun.net.ssl.checkRevocation=true")
    assert_verdict(findings(server, "fail", "--to", "3.10.0"), expected)


@pytest.mark.parametrize(
    "store, release, is_read",
    [
        ("member.bcfks", "3.5.9", False),
        ("member.bcfks", "3.5.10", True),
        ("member.bcfks", "3.6.2", False),
        ("member.bcfks", "3.6.3", True),
        ("member.p12", "3.5.5", False),
        ("member.p12", "3.5.6", True),
    ],
)
def test_store_types_of_older_releases(server, store, release, is_read):
    """Runs only the check. The expectations come from each release's source."""
    server.configure(
        NETTY,
        f"secureClientPort={server.secure_port}\nssl.clientAuth=none",
        f"ssl.keyStore.location={ROOT}/crates/oxkeeper-tls/tests/stores/{store}\nssl.keyStore.password=secret",
    )
    assert_verdict(findings(server, "fail", "--to", release), GO if is_read else "does not read this type of store")


@pytest.mark.parametrize(
    "line, name, last_without, first_with",
    [
        ("quorum.auth.enableSasl=true", "quorum.auth.enableSasl", "3.4.9", "3.4.10"),
        ("quorum.auth.enableSasl=true", "quorum.auth.enableSasl", "3.5.3", "3.5.4"),
        ("superUser.1=kafka", "superUser.N", "3.6.4", "3.7.0"),
        ("admin.portUnification=true", "admin.portUnification", "3.5.10", "3.6.0"),
        ("admin.forceHttps=true", "admin.forceHttps", "3.6.2", "3.6.3"),
        ("admin.forceHttps=true", "admin.forceHttps", "3.7.0", "3.7.1"),
        ("admin.forceHttps=true\nadmin.needClientAuth=true", "admin.needClientAuth", "3.8.6", "3.9.0"),
    ],
)
def test_first_release_of_a_setting(server, line, name, last_without, first_with):
    """Runs only the check. The expectations come from each release's source."""
    server.configure("standaloneEnabled=false", "admin.enableServer=true", server.member(), line)
    assert f"does not support {name}" in findings(server, "fail", "--to", last_without)
    assert f"does not support {name}" not in findings(server, "fail", "--to", first_with)


def test_login_module_from_kafka(server):
    module = "org.apache.kafka.common.security.plain.PlainLoginModule"
    (server.dir / "jaas.conf").write_text(f'Server {{ {module} required user_a="b"; }};')
    set_flags(server, JAAS_FLAG)
    assert "kafka-clients" in findings(server, "warn")


@pytest.mark.needs("openssl")
@cases("line, expected", long=[("", "x509"), (f"authProvider.x509={PROVIDERS}.X509AuthenticationProvider", GO)])
def test_port_unification(server, line, expected):
    make_stores(server)
    stores = "ssl.keyStore.location=key.pem\nssl.trustStore.location=trust.pem"
    server.configure(NETTY, "client.portUnification=true", stores, line)
    server.secure_port = server.port
    roll_back(server, expected, connect_with_tls)


@cases("flags, expected", long=[("", "multiAddress"), ("-Dzookeeper.multiAddress.enabled=true", GO)])
def test_several_addresses(server, flags, expected):
    second = server.member("127.0.0.2").partition("=")[2]
    server.configure("standaloneEnabled=false", "multiAddress.enabled=true", f"{server.member()}|{second}")
    set_flags(server, flags)
    roll_back(server, expected)


def check_running_member(servers, host=HOST):
    """Starts the ensemble, and returns the failures of its last member."""
    form_ensemble(servers, host, client_ports=True)
    start_all(servers)
    assert "holds no transactions" in findings(servers[-1])

    servers[-1].client().create("/node")
    wait("the log", lambda: "holds no transactions" not in findings(servers[-1]))
    return findings(servers[-1])


def assert_rejoin(server, expected, refusal):
    server.stop(signal.SIGTERM)
    server.start([*ZOOKEEPER, server.config])

    if expected is GO:
        server.wait()
    else:
        wait(refusal, lambda: server.log.read_text().count(refusal) >= 3)
        server.wait(expected="not currently serving")


@cases("fips_mode, expected", long=[("true", "fips-mode=false"), ("false", GO)])
def test_quorum_login(scope, fips_mode, expected):
    servers = [new_server(scope, myid) for myid in (1, 2, 3)]
    for server in servers:
        (server.dir / "jaas.conf").write_text(
            f'QuorumServer {{ {DIGEST_MODULE} user_a="b"; }};'
            f'QuorumLearner {{ {DIGEST_MODULE} username="a" password="b"; }};'
        )
        set_flags(server, JAAS_FLAG)
        server.configure(
            *(f"quorum.auth.{key}Sasl=true" for key in ["enable", "learnerRequire", "serverRequire"]),
            f"fips-mode={fips_mode}",
        )

    assert_verdict(check_running_member(servers), expected)
    assert_rejoin(servers[-1], expected, "FIPS mode is enabled")


@pytest.mark.needs("openssl")
@cases("names, expected", long=[("DNS:localhost", "IP address"), (f"DNS:localhost,IP:{HOST}", GO)])
def test_quorum_certificate(scope, names, expected):
    make_stores(scope, name=names)
    servers = [new_server(scope, myid) for myid in (1, 2, 3)]
    for server in servers:
        server.configure(
            "sslQuorum=true",
            f"ssl.quorum.keyStore.location={scope.dir}/key.pem",
            f"ssl.quorum.trustStore.location={scope.dir}/trust.pem",
        )

    assert_verdict(check_running_member(servers, "localhost"), expected)
    # The member with the lowest ID accepts the election connections.
    assert_rejoin(servers[0], expected, "Exception reading or writing challenge")


@cases(
    "name, appended, expected",
    long=[
        ("log.100000003", b"", GO),
        ("log.100000003", b"ZKLG", "header"),
        ("log.100000003", bytes(32), "header"),
        ("currentEpoch", b"\r\n", GO),
        ("currentEpoch", b" ", "nothing but the number"),
    ],
)
def test_data_files(server, name, appended, expected):
    server.configure("standaloneEnabled=false", server.member())
    client = run_oxkeeper(server)
    with open(server.data / "version-2" / name, "ab") as file:
        file.write(appended)
    assert_takeover(server, client, expected)


@full
def test_missing_epoch(server):
    server.configure("standaloneEnabled=false", server.member())
    client = run_oxkeeper(server)
    # An epoch without transactions, which ZooKeeper cannot derive from the log.
    server.start().wait()
    server.stop(signal.SIGTERM)

    (server.data / "version-2/acceptedEpoch").unlink()
    assert_takeover(server, client, "acceptedEpoch")


@full
def test_standalone_data_of_a_new_member(server):
    client = run_oxkeeper(server)
    server.configure("standaloneEnabled=false", server.member())
    assert_takeover(server, client, GO)


def test_epoch_older_than_the_log(server):
    """As after a crash during synchronisation."""
    server.configure("standaloneEnabled=false", server.member())
    client = run_oxkeeper(server)
    (server.data / "version-2/currentEpoch").write_text("0")
    assert_takeover(server, client, "currentEpoch is missing or stale")


def test_snapshot_ahead_of_the_log(server):
    """As after a crash of a learner whose log lags."""
    files = server.data / "version-2"
    server.configure("standaloneEnabled=false", "snapCount=10", server.member())
    run_oxkeeper(server)
    earlier = {path: path.read_bytes() for pattern in ("log.*", ".*") for path in files.glob(pattern)}

    snapshots = server.snapshots()
    server.start().wait()
    client = server.client()
    wait("a snapshot", lambda: client.call(set_data("/", b"")) and server.snapshots() > snapshots)
    server.stop(signal.SIGTERM)

    for log in files.glob("log.*"):
        log.unlink()
    for path, content in earlier.items():
        path.write_bytes(content)
    failures = findings(server)
    assert "ends before the newest snapshot" in failures
    assert "header" not in failures

    server.start().wait()
    server.stop(signal.SIGTERM)
    assert_verdict(findings(server), GO)


@cases(
    "before, after, with_zxid, expected",
    long=[
        ("true", "false", "true", "digest.enabled=true"),
        ("false", "true", "true", "digest.enabled=false"),
        ("true", "false", "false", GO),
        ("false", "true", "false", GO),
    ],
)
def test_snapshot_trailers(server, before, after, with_zxid, expected):
    server.configure(f"digest.enabled={before}", f"serializeLastProcessedZxid.enabled={with_zxid}")
    client = run_oxkeeper(server)
    server.configure(f"digest.enabled={after}")
    assert_takeover(server, client, expected)


@cases("repaired, expected", long=[(False, "torn record"), (True, GO)])
def test_torn_record(server, repaired, expected):
    client = run_oxkeeper(server, lambda server: server.client().create("/last", "x" * 20_000))
    with open(server.data / "version-2/log.1", "r+b") as log:
        log.seek(8192)
        log.write(bytes(4096))

    if repaired:
        server.start().wait()
        server.stop(signal.SIGTERM)
    assert_takeover(server, client, expected)


@cases("name, expected", short=[("wounded", "lost data"), ("restore.pending", "unfinished")])
def test_markers_that_zookeeper_ignores(server, name, expected):
    run_oxkeeper(server)
    (server.data / "version-2" / name).touch()
    assert expected in findings(server)


def test_flags_that_only_the_running_server_has(server):
    (server.dir / "options").write_text("-Dzookeeper.keeperExtensions=true")
    set_flags(server, "@options")
    server.start().wait()
    assert "running server" not in findings(server, "warn")

    set_flags(server, "")
    assert "zookeeper.keeperExtensions" in findings(server, "warn")


def test_the_verdict_is_for_the_named_release(server):
    create2 = (CREATE2, jute("/newer", "", OPEN_ACL, 0))
    run_oxkeeper(server, lambda server: server.client().call(create2))

    assert "3.4.14 does not support the create2 requests" in findings(server, "fail", "--to=3.4.14")
    assert not findings(server, "fail", "--to=3.5.10")
    assert "addWatch" in findings(server, "warn", "--to=3.5.10")
    assert "addWatch" not in findings(server, "warn", "--to=3.6.4")
    assert not findings(server)
    assert "do not return to a release before 3.5.0" in findings(server, "warn")


@cases(
    "release, line, expected",
    long=[
        ("3.5.10", "snapshot.compression.method=gz", "compressed snapshots"),
        ("3.6.4", "snapshot.compression.method=gz", GO),
        ("3.4.14", "clientPortAddress=127.0.0.1", GO),
        ("3.8.4", "digest.enabled=false", GO),
    ],
)
def test_older_releases(server, release, line, expected):
    server.configure(line)
    client = run_oxkeeper(server)
    failures = findings(server, "fail", f"--to={release}")

    server.start([*command(release), server.config])
    with contextlib.nullcontext() if expected is GO else pytest.raises(RuntimeError):
        server.wait()
        assert server.client(resume=client).exists("/node")
    assert_verdict(failures, expected)


@cases(
    "release, line, expected",
    long=[
        ("3.9.7", "multiRead.maxOps=5000\nmultiRead.maxResponseBytes=1000000", GO),
        ("3.9.7", "autopurge.purgeInterval=12h", "without a unit"),
        ("3.10.0", "autopurge.purgeInterval=12h", GO),
        ("3.10.0", "autopurge.purgeInterval=90 s", "without a space"),
        ("3.10.0", "snapshot.compression.method=gz", GO),
    ],
)
def test_newer_releases(server, release, line, expected):
    server.configure(line)
    roll_back(server, expected, release=release)


@pytest.mark.needs("openssl")
@cases(
    "release, lines, expected",
    long=[
        ("3.9.7", "", "serves TLS only"),
        ("3.10.0", "", GO),
        ("3.10.0", "standaloneEnabled=false\n{member};{host}:{port};{host}:{secure_port}", GO),
        ("3.9.7", "{netty}\n{separate}", "other certificates"),
        ("3.10.0", "{separate}", GO),
    ],
)
def test_client_tls_of_newer_releases(server, release, lines, expected):
    make_stores(server)
    separate = (
        f"ssl.trustStore.location={ROOT}/crates/oxkeeper-tls/tests/stores/ca.pem\nssl.server.trustStore.location=trust.pem"
    )
    server.configure(
        f"secureClientPortAddress={HOST}\nsecureClientPort={server.secure_port}",
        "ssl.keyStore.location=key.pem\nssl.trustStore.location=trust.pem",
        lines.format(member=server.member(), host=HOST, netty=NETTY, separate=separate, **vars(server)),
    )

    def probe(server):
        # ZooKeeper serves on its plain port before it has loaded Netty for this one.
        wait("the TLS port", lambda: server.process.poll() is not None or query((HOST, server.secure_port), "") == "")
        connect_with_tls(server)

    roll_back(server, expected, probe, release)


def test_defaults_of_newer_releases(server):
    """Runs only the check. The expectations come from each release's bytecode."""
    assert "multiRead" not in findings(server, "warn", "--to=3.9.6")
    assert "set multiRead.maxOps=0" in findings(server, "warn", "--to=3.9.7")
    assert "maxNeverUsedIntervalMs" not in findings(server, "warn", "--to=3.9.7")
    assert "maxNeverUsedIntervalMs=0" in findings(server, "warn", "--to=3.10.0")
    assert "is newer than" not in findings(server, "warn", "--to=3.10.0")
    assert "is newer than" in findings(server, "warn", "--to=3.11.0")

    server.configure("multiRead.maxOps=0")
    assert "multiRead.maxOps" not in findings(server, "warn", "--to=3.9.7")
    assert "multiRead.maxOps: ZooKeeper ignores this key before 3.9.7" in findings(server, "warn")


@pytest.mark.needs("openssl")
def test_ocsp_needs_crl_from_3_10_on(server):
    """Runs only the check. The expectation comes from the bytecode."""
    make_stores(server)
    stores = "ssl.keyStore.location=key.pem\nssl.trustStore.location=trust.pem"
    server.configure(NETTY, f"secureClientPort={server.secure_port}", stores, "ssl.ocsp=true")
    assert "add ssl.crl=true" not in findings(server, "fail", "--to=3.9.7")
    assert "add ssl.crl=true" in findings(server, "fail", "--to=3.10.0")


QUOTA = "/zookeeper/quota"
PATHLESS_QUOTA = [create(f"{QUOTA}/zookeeper_limits", b"count=1,bytes=-1")]
MALFORMED_USAGE = [
    *(create(path) for path in ["/q", f"{QUOTA}/q"]),
    *(create(f"{QUOTA}/q/zookeeper_{name}", b"count=9,bytes=-1") for name in ["limits", "stats"]),
    set_data(f"{QUOTA}/q/zookeeper_stats", b"count=x"),
    create("/q/child"),
]


@cases(
    "writes, release, expected",
    short=[(PATHLESS_QUOTA, "3.9.6", "cannot start with the node")],
    long=[
        (PATHLESS_QUOTA, "3.9.7", GO),
        (MALFORMED_USAGE, "3.9.6", "may fail to replay"),
        (MALFORMED_USAGE, "3.10.0", GO),
    ],
)
def test_quota_nodes_that_an_older_server_has_accepted(server, writes, release, expected):
    server.start([*ZOOKEEPER, server.config]).wait()
    client = server.client()
    # ZooKeeper logs the last write, and fails when it applies it.
    with contextlib.suppress(ConnectionError):
        for write in writes:
            client.one(write)
    server.stop()
    snapshots = server.snapshots()

    server.configure()
    client = run_oxkeeper(server)
    # Those writes are replayed only without the snapshot of this start, which a member does not write.
    for snapshot in server.snapshots() - snapshots:
        snapshot.unlink()
    assert_takeover(server, client, expected, release=release)


def documented_keys():
    """The default of each key, from the page that the option table generates."""
    page = (ROOT / "docs/reference/configuration.md").read_text()
    rows = re.findall(r"^\| `([\w.`, -]+)` \| ([^|]*) \|", page, re.MULTILINE)
    ignored = re.findall(r"^`([\w.-]+)`<!-- (.*) -->", page, re.MULTILINE)
    keys = {key: default for names, default in rows + ignored for key in names.split("`, `")}
    assert len(keys) > 200 and {"ssl.quorum.crl", "bitHashCacheSize"} <= keys.keys()
    return keys


def test_every_key_that_zookeeper_lacks_is_reported(server):
    """Fails for a new key whose description lacks "Difference: Oxkeeper only"."""
    classpath = zookeeper_classpath().split(":")
    code = b""
    for path in classpath:
        if os.path.basename(path).startswith("zookeeper-"):
            with zipfile.ZipFile(path) as jar:
                code += b"".join(map(jar.read, jar.namelist()))

    # These belong to the JVM, to the Prometheus provider's own jar, or to newer clients.
    elsewhere = ("java.", "jdk.", "user.", "metricsProvider.", "sasl.client.", "ssl.client.", "hostProvider.", "shuffleDns")
    values = {
        "memoryLimitInMb": "2Gi",
        "diskMarginInMb": "16m",
        "sessionSecretFile": "secret",
        "sessionSecretMode": "accept",
    }
    unknown = {
        key: values.get(key, "")
        for key in documented_keys()
        # ZooKeeper adds the prefix of a TLS key at run time.
        if re.sub(r"^ssl\.(quorum\.)?", "", key).encode() not in code and not key.startswith(elsewhere)
    }
    assert "keeperExtensions" in unknown

    (server.dir / "secret").write_text(os.urandom(32).hex())
    server.configure(*(f"{key}={value}" for key, value in unknown.items()))
    roll_back(server, GO)
    warnings = findings(server, "warn")
    assert [key for key in unknown if f": {key}: " not in warnings] == []


@full
@pytest.mark.parametrize("spelling", ["{}s", "{:#x}", "0{:o}", "0", "-1", ""])
def test_zookeeper_accepts_every_number_that_passes(server, spelling):
    """Sets all numeric keys at once, and removes those that the check names."""
    server.configure("standaloneEnabled=false", server.member())
    base = server.config.read_text()
    lines = {
        key: f"{key}={spelling.format(int(default))}\n"
        for key, default in documented_keys().items()
        if re.fullmatch(r"-?\d+", default) and f"{key}=" not in base
    }

    while True:
        server.config.write_text(base + "".join(lines.values()))
        failures = findings(server)
        if not failures:
            break
        named = set(re.findall(r": ([\w.-]+)(?=[:=])", failures)) & lines.keys()
        assert named, failures
        lines = {key: line for key, line in lines.items() if key not in named}

    assert len(lines) > 15
    roll_back(server, GO)
