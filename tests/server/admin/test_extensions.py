"""Features that ZooKeeper added after 3.9."""

import ssl

from harness.admin import PROMETHEUS, ROOT, Server, digest, ensemble
from harness.certificates import certificate, stores
from harness.checks import TIMEOUT, equal, is_refused, wait
from harness.launcher import start_all
from harness.ports import free_port


def test_shed_connections(scope):
    server = Server(scope).start().ready()
    client = server.client()
    client.create("/ephemeral", ephemeral=True)
    client.protect_root((31, "digest", digest("root")))
    everything = '{"percentage": 100}'
    server.command("shed", ROOT).expect(405)
    server.command("shed", {}, "POST", everything).expect(401)
    server.command("shed", {"Authorization": "ip"}, "POST", everything).expect(403)
    for body in ["", "[]", '{"percentage": 101}', '{"percentage": -1}', " " * 5000 + everything]:
        server.command("shed", ROOT, "POST", body).expect(400, "from 0 to 100")
    equal(server.command("shed", ROOT, "POST", '{"percentage": 0}').json["connections_shed"], 0)
    assert client.exists("/ephemeral")
    equal(server.command("shed_connections", ROOT, "POST", everything).json["connections_shed"], 1)
    equal(client.input.read(), b"")
    assert server.client().exists("/ephemeral")


def test_prometheus_over_https(scope):
    pem, port = certificate(scope, "scraper"), free_port()
    lines = [PROMETHEUS, f"metricsProvider.httpsPort={port}", stores(pem, "metricsProvider.ssl")]
    for line in ["ssl.need.client.auth=yes", "ssl.crl=true", "httpsPort=x"]:
        server = Server(scope, *lines, f"metricsProvider.{line}").start()
        equal(server.process.wait(TIMEOUT), 2)
        server.logs(line.split("=")[0])
    for more, plain_status in [("", 400), (f"metricsProvider.httpPort={port}", 200)]:
        server = Server(scope, *lines, more).start().ready()
        server.logs("Prometheus endpoint on https")
        equal((server.dir / "log").read_text().count("Prometheus endpoint"), 1)
        server.request("/metrics", port=port).expect(plain_status)
        server.tls = ssl.create_default_context(cafile=pem)
        assert is_refused(lambda server=server: server.request("/metrics", port=port))
        server.tls.load_cert_chain(pem)
        server.request("/metrics", port=port).expect(200, "znode_count")
        server.stop()


def test_quantile_window(scope):
    server = Server(scope, "metricsProvider.prometheusMetricsSummaryRotateIntervalSeconds=1").start().ready()
    server.client().create("/a")
    empty = b'updatelatency{quantile="0.5"} NaN'
    wait("a sample", lambda: empty not in server.request("/metrics").body)
    wait("an empty window", lambda: empty in server.request("/metrics").body)


def test_incident_commands_use_only_the_forwarded_address(scope):
    server = Server(scope, "IPAuthenticationProvider.usexforwardedfor=true").start().ready()
    client = server.client()
    for path, address in (("/proxy", "127.0.0.1"), ("/caller", "192.0.2.1")):
        equal(client.one((1, path, "", 1, 31, "ip", address, 0)), 0)
    client.protect_root((31, "digest", digest("root")))
    headers = {**ROOT, "X-Forwarded-For": "192.0.2.1"}
    server.command("owner?path=/caller", headers).expect(200)
    server.command("owner?path=/proxy", headers).expect(403)


def test_events_and_status_after_a_restart_without_a_quorum(scope):
    survivor, *others = ensemble(scope, 3, f"DigestAuthenticationProvider.superDigest={digest('root')}")
    start_all([survivor, *others])
    survivor.client().protect_root((31, "digest", digest("admin")))
    for server in (*others, survivor):
        server.stop()
    survivor.start()
    wait("the AdminServer", lambda: survivor.command("zabstate").status == 200)
    for command, text in (("events?since=yesterday&zone=GMT%2B1", "crash"), ("status", "has no leader")):
        survivor.command(command, ROOT).expect(200, text)
        survivor.command(command, {"Authorization": "digest root:wrong"}).expect(403)
