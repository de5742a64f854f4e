"""Probes, settings, TLS and bad requests."""

import os
import shutil
import socket
import ssl

from harness import wire
from harness.admin import PROMETHEUS, Server, ensemble
from harness.certificates import certificate, stores
from harness.checks import TIMEOUT, equal, is_refused, wait
from harness.environment import BINARY, OXKEEPER
from harness.ports import HOST, free_port, raise_file_limit


def test_probes_follow_the_quorum(scope):
    first, second = ensemble(scope, 2)
    first.start().logs("Started AdminServer")
    first.request("/livez").expect(200, "ok")
    first.request("/readyz").expect(503, "joined a quorum")
    first.request("/metrics").expect(200, "oxkeeper_has_leader 0")
    first.command("snapshot", {"Authorization": "ip"}).expect(503, "not currently serving")
    first.request("/readyz", method="OPTIONS").expect(503)
    equal(first.command("zabstate").json["zabstate"], "election")
    equal(first.request("/version").json["zookeeper"], "3.9.6")
    second.start()
    first.ready().request("/readyz").expect(200, "ok")
    second.stop()
    wait("the loss of the quorum", lambda: first.request("/readyz").status == 503)


def test_haproxy_checks(scope):
    server = Server(scope).start().ready()
    for path in ("/commands", "/commands/ruok", "/commands/stmk?traceMask=1", "/livez", "/readyz", "/metrics"):
        server.raw(f"OPTIONS {path} HTTP/1.0\r\n\r\n".encode()).expect(200)
    assert server.command("gtmk").json["tracemask"] != 1
    server.request("/commandsruok", method="OPTIONS").expect(404)


def test_prometheus_port(scope):
    port = free_port()
    server = Server(scope, PROMETHEUS, f"metricsProvider.httpPort={port}", "admin.enableServer=false").start()
    server.logs("Started Prometheus")
    assert "version=0.0.4" in server.request("/metrics", port=port).expect(200, "watch_count").headers["Content-Type"]
    filtered = server.request("/metrics?name%5B%5D=znode_count", port=port).expect(200, "\nznode_count 5")
    assert b"watch_count" not in filtered.body
    server.command("ruok", port=port).expect(404, "/metrics")
    assert "Started AdminServer" not in (server.dir / "log").read_text()


def test_taken_ports_do_not_stop_the_server(scope):
    server = Server(scope, PROMETHEUS)
    server.lines.append(f"metricsProvider.httpPort={server.admin_port}")
    scope.enter_context(socket.create_server((HOST, server.admin_port)))
    server.start().logs("cannot start the AdminServer")
    server.logs("cannot start the Prometheus endpoint")
    server.client().create("/served")


def test_command_url(scope):
    server = Server(scope, "admin.commandURL=/zk/:admin/").start()
    server.logs(f"Started AdminServer on address {HOST}, port {server.admin_port} and command URL /zk/:admin/\n")
    server.request("/zk/:admin").expect(200, 'href="/zk/:admin/ruok"')
    server.request("/zk/:admin/ruok").expect(200, '"error" : null')
    server.command("ruok").expect(404, "/zk/:admin")


def test_secrets_are_masked(scope):
    keys = ["ssl.keyStore.password", "#ssl.keyStore.password", "ssl.keyStore.pasword"]
    keys += ["DigestAuthenticationProvider.superDigest", "metricsProvider.ssl.keyStore.password"]
    properties = ["-Dzookeeper.ssl.trustStore.password=hunter2", "-Dagent.key=hunter2", "-Djute.maxbuffer=2000000"]
    server = Server(scope, *(f"{key}=a:hunter2" for key in keys), program=OXKEEPER + properties).start().ready()
    assert b"hunter2" not in server.command("icfg").expect(200, "ssl.keyStore.password=***").body
    assert b"hunter2" not in server.command("sysp").expect(200, '"jute.maxbuffer" : "2000000"').body


def test_bad_requests(scope):
    server = Server(scope).start().ready()
    equal(server.command("ruok", method="POST").expect(405, "requires GET").headers["Allow"], "GET")
    server.command("restore").expect(405, "requires POST")
    server.request("/metrics", method="DELETE").expect(405, "requires GET")
    server.request("/commandsruok").expect(404, "unknown path")
    server.command("%ff%00/..").expect(200, "Unknown command")
    server.command("x" * 9000).expect(414, "8192 bytes")
    server.command("ruok", {"Cookie": "x" * 9000}).expect(431, "8192 bytes")
    server.command("ruok", {"Cookie": "x" * 100_000}).expect(431)
    server.command("restore", method="POST", body=bytes(1_000_000)).expect(401, "missing")
    server.command("snapshot", {"Authorization": b"digest \xff"}).expect(401, "Not authenticated")
    server.raw(bytes(range(256))).expect(400)
    server.raw(b"GET /commands/ruok HTTP/1.0\r\n\r\n", half_close=True).expect(200, "ruok")


def test_slow_requests(scope):
    server = Server(scope, "admin.idleTimeout=1500").start().ready()
    idle = server.connect()
    server.raw(b"GET /livez HTTP/1.1\r\nHost:").expect(408, "admin.idleTimeout")
    upload = b"POST /commands/restore HTTP/1.1\r\nAuthorization: ip\r\nContent-Length: 99\r\n\r\nZKSN"
    server.raw(upload).expect(408, "stalled")
    equal(idle.recv(1), b"")


def test_1000_idle_connections(scope):
    raise_file_limit()
    limited = ["sh", "-c", 'ulimit -n 256 && exec "$@"', "sh", *OXKEEPER]
    server = Server(scope, "snapCount=10", "admin.idleTimeout=0", program=limited).start().ready()
    before = len(os.listdir(f"/proc/{server.process.pid}/fd"))
    for n in range(1000):
        server.connect().sendall(b"GET /" * (n % 2))
    server.request("/readyz").expect(200)
    assert len(os.listdir(f"/proc/{server.process.pid}/fd")) <= before + 256 // 32 + 2
    for n in range(30):
        server.client().create(f"/{n}")
    server.process.terminate()
    equal(server.process.wait(TIMEOUT), 0)


def test_https_with_client_certificates(scope):
    pem = certificate(scope, "operator")
    server = Server(scope, stores(pem), "admin.forceHttps=true", "admin.needClientAuth=true")
    secure = free_port()
    server.lines += [stores(pem, "ssl"), f"secureClientPort={secure}", f"secureClientPortAddress={HOST}"]
    server.start().logs("Started AdminServer on https")
    server.command("ruok").expect(400, "requires HTTPS")
    server.tls = ssl.create_default_context(cafile=pem)
    assert is_refused(lambda: server.command("ruok"))
    server.tls.load_cert_chain(certificate(scope, "stranger"))
    assert is_refused(lambda: server.command("ruok"))
    server.tls.load_cert_chain(pem)
    equal(server.metric("unsuccessful_handshake"), 2)
    assert "max-age=86400" in server.command("ruok").headers["Strict-Transport-Security"]
    client = wire.Client(secure, tls=server.tls)
    scope.callback(client.drop)
    client.protect_root((31, "x509", "CN=operator"))
    server.command("snapshot", {"Authorization": "x509"}).expect(200, "ZKSN")
    server.command("snapshot", {"Authorization": "ip"}).expect(403)
    listed = server.command("cons").json
    equal((listed["connections"], listed["secure_connections"][0]["session_id"]), ([], client.session))


def test_port_unification(scope):
    pem = certificate(scope, "server")
    server = Server(scope, stores(pem), "admin.portUnification=true").start().ready()
    plain = server.metric("insecure_admin_count")
    server.tls = ssl.create_default_context(cafile=pem)
    assert server.metric("insecure_admin_count") == plain > 0


def test_unusable_tls_settings_stop_the_start(scope):
    for line in ["admin.forceHttps=true", "admin.forceHttps=yes", "admin.needClientAuth=true"]:
        server = Server(scope, line).start()
        equal(server.process.wait(TIMEOUT), 2)
        server.logs(line)


def test_image_variables(scope):
    # The entry point drops root's privileges.
    scope.dir.chmod(0o755)
    program = shutil.copy(BINARY, scope.dir)
    official, bitnami, port = Server(scope), Server(scope), free_port()
    official_variables = {
        "ZOO_SERVERS": f"server.1={HOST}:{free_port()}:{free_port()};{HOST}:{official.port}",
        "ZOO_CFG_EXTRA": f"admin.serverAddress={HOST} admin.serverPort={official.admin_port}",
    }
    bitnami_variables = {
        "PATH": "/usr/bin:/bin",
        "ALLOW_ANONYMOUS_LOGIN": "yes",
        "ZOO_PORT_NUMBER": str(bitnami.port),
        "ZOO_ENABLE_ADMIN_SERVER": "yes",
        "ZOO_ADMIN_SERVER_PORT_NUMBER": str(bitnami.admin_port),
        "ZOO_ENABLE_PROMETHEUS_METRICS": "yes",
        "ZOO_PROMETHEUS_METRICS_PORT_NUMBER": str(port),
    }
    for server, name, command, variables in [
        (official, "docker-entrypoint.sh", [], official_variables),
        (bitnami, "entrypoint.sh", ["/run.sh"], bitnami_variables),
    ]:
        (scope.dir / name).symlink_to(program)
        server.dir.chmod(0o777)
        server.start([scope.dir / name, "--root", server.dir, *command], **variables).ready()
    bitnami.request("/metrics", port=port).expect(200, "znode_count")
