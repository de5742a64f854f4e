"""`check` compares the successor's settings with those of the running ZooKeeper."""

import os
import time

import pytest

from harness.checks import wait
from harness.environment import OXKEEPER

from .clients import ALL, session
from .deployments import JAAS, SASL_PROVIDER, Deployment
from .servers import DIGEST_MODULE, deploy

pytestmark = pytest.mark.needs("zookeeper", "openssl")


def zookeeper(scope, settings, release="3.9.6", **options):
    [server] = deploy(scope, Deployment("test", "", release, f"admin.enableServer=false {settings}", **options))
    return server


def test_differences_from_the_running_server(scope):
    server = zookeeper(scope, f"skipACL=yes fips-mode=false authProvider.1={SASL_PROVIDER}", flags=f"{JAAS} -Djute.maxbuffer=4000000")
    assert server.check().go

    assert "would change what clients may do" in server.check("-Dzookeeper.sessionRequireClientSASLAuth=true").failures
    assert server.check("-Dzookeeper.sessionRequireClientSASLAuth=false").go
    assert "superUser would change" in server.check("-Dzookeeper.superUser=bob").warnings

    brokers = scope.dir / "broker.conf"
    brokers.write_text(f'Client {{ {DIGEST_MODULE} username="a" password="b"; }};')
    assert "use ZooKeeper's file" in server.check(f"-Djava.security.auth.login.config={brokers}").failures

    original = server.config
    server.config = scope.dir / "copy.cfg"
    server.config.write_text(original.read_text().replace("skipACL=yes", "jute.maxbuffer=1048575"))
    verdict = server.check()
    assert "lacks: zookeeper.skipACL" in verdict.failures
    assert "jute.maxbuffer line in zoo.cfg overrides the flag" in verdict.warnings
    assert verdict.gaps == []

    server.config.write_text(original.read_text().replace("skipACL=yes", "skipACL=no"))
    assert "lacks: zookeeper.skipACL" in server.check().failures

    def notices_an_edit():
        time.sleep(1)
        os.utime(original)
        return "edits" in server.check().gaps

    wait("the finding", notices_an_edit)


def test_leftovers_of_sasl_do_not_prevent_a_migration(scope):
    server = zookeeper(scope, f"authProvider.1={SASL_PROVIDER}", flags="-Djava.security.krb5.conf=krb5.conf", variable=None)
    with session(server) as client:
        client.create_with_acl("/hbase", (ALL, "sasl", "hbase"), (ALL, "ip", "::1"))

    verdict = server.check()
    assert verdict.go and "scheme sasl" in verdict.warnings and "krb5.conf" in verdict.warnings

    server.shut_down()
    assert "no JAAS file is set" in server.check().failures

    server.start_oxkeeper()
    assert server.serves()
    assert server.check("--rollback", "--to=3.9.4").go
    assert "IPv6 addresses in ACLs" in server.check("--rollback", "--to=3.9.3").failures

    # Here clients do log in, although no flag shows it.
    server.shut_down()
    without_logins = scope.dir / "copy.cfg"
    without_logins.write_text(server.config.read_text())
    server.add_settings(JAAS.removeprefix("-D"))
    server.start([*OXKEEPER, server.config, "-Djute.maxbuffer=4000000"]).wait()
    server.config = without_logins
    assert "no JAAS file is set" in server.check().failures


@pytest.mark.full
def test_a_copy_may_drop_a_setting_that_the_release_ignores(scope):
    server = zookeeper(scope, "enforce.auth.enabled=true enforce.auth.schemes=digest", "3.6.4")
    assert "ignores enforce.auth.enabled" in server.check().failures

    text = server.config.read_text()
    server.config = scope.dir / "copy.cfg"
    server.config.write_text(text.replace("enforce.auth.enabled=true", ""))
    assert server.check().go


@pytest.mark.full
def test_defaults_of_a_newer_release(scope):
    verdict = zookeeper(scope, "multiRead.maxResponseBytes=1000000", "3.10.0").check()

    assert verdict.go
    assert "set multiRead.maxOps=1000" in verdict.warnings and "maxNeverUsedIntervalMs=300000" in verdict.warnings
    assert "op_count_*" in verdict.warnings
    assert "maxResponseBytes" not in verdict.warnings and "is newer than" not in verdict.warnings
