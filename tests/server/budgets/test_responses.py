"""The responses to pipelined reads stay within the memory limit, and clients that read them keep their connections."""

import signal
import socket
import ssl

import pytest

from harness import wire
from harness.certificates import certificate, stores
from harness.checks import equal, wait
from harness.cluster import Cluster
from harness.ports import raise_file_limit

from .load import Pipeline, create, get, in_parallel, multi, put

# The largest values whose responses are copies.
VALUE = 15_000


def start(scope, limit_mib, threads=2, settings=(), **options):
    raise_file_limit()
    settings = "maxSessionTimeout=600000", f"nio.numSelectorThreads={threads}", *settings
    [server] = Cluster(scope).configure("o", *settings, memory_limit_mib=limit_mib, **options).start()
    Pipeline(server).pipeline([create("/small", 10), create("/value", VALUE)])
    return server


def connect(server, count):
    return [Pipeline(server, timeout_ms=600_000) for _ in range(count)]


def send_together(server, clients, requests_of):
    server.freeze()
    for n, client in enumerate(clients):
        client.send(requests_of(n))
    server.process.send_signal(signal.SIGCONT)


def results(clients, count):
    """The distinct results of all clients, which read at the same time."""
    return set().union(*in_parallel(lambda client: {client.result() for _ in range(count)}, clients))


def test_a_crowd_that_reads_after_each_write_keeps_its_connections(scope):
    server = start(scope, 64)
    clients = connect(server, 2000)
    clients[0].pipeline(create(f"/{n}", 500_000) for n in range(55))

    for _ in range(3):
        send_together(server, clients, lambda _: [put("/small", 10), get("/value")])
        equal({client.result() for client in clients for _ in range(2)}, {0})
    assert server.peak_mib() < 64


def test_a_crowd_that_reloads_its_caches_keeps_its_connections(scope):
    server = start(scope, 256)
    clients = connect(server, 400)

    send_together(server, clients, lambda _: [get("/value")] * 20)
    equal(results(clients, 20), {0})


def test_a_crowd_whose_sockets_are_full_keeps_its_connections(scope):
    """One client reads at a time, so the output for the others backs up."""
    server = start(scope, 64)
    clients = connect(server, 1000)
    clients[0].pipeline(create(f"/{n}", 3000) for n in range(100))

    send_together(server, clients, lambda _: [get(f"/{n}") for n in range(100)])
    equal({client.result() for client in clients for _ in range(100)}, {0})
    assert server.peak_mib() < 64


def start_on_own_host(scope, *settings):
    raise_file_limit()
    cluster = Cluster(scope).configure("o", "maxSessionTimeout=600000", *settings, memory_limit_mib=64, own_hosts=True)
    [server] = cluster.start()
    return server


def read_behind_busy_link(server, clients, requests):
    """The link's queue drops nothing, and a client's socket holds all of its responses, so no client is ever stuck."""
    server.host.run("tc", "-batch", "-", script="qdisc add dev eth0 root tbf rate 400mbit burst 256k limit 200m")
    for client in clients:
        client.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 200_000)

    send_together(server, clients, lambda _: requests)
    equal({client.result() for client in clients for _ in requests}, {0})


@pytest.mark.needs("network")
@pytest.mark.parametrize("writes", [0, 1])
@pytest.mark.parametrize("size", [3000, VALUE])
def test_a_crowd_behind_a_busy_link_keeps_its_connections(scope, size, writes):
    server = start_on_own_host(scope)
    clients = [server.client(timeout_ms=600_000) for _ in range(2000)]
    clients[0].pipeline([create("/small", 10), create("/value", size)])

    read_behind_busy_link(server, clients, [put("/small", 10)] * writes + [get("/value")] * (3 * VALUE // size))
    assert server.peak_mib() < 64


@pytest.mark.needs("network")
def test_a_crowd_keeps_its_connections_while_slow_uploads_fill_the_buffers(scope):
    server = start_on_own_host(scope)
    clients = [server.client(timeout_ms=600_000) for _ in range(1000)]
    clients[0].pipeline([create("/value", 3000)])
    for _ in range(30):
        server.client(timeout_ms=600_000).socket.sendall(wire.frame(put("/value", 500_000))[:-1])

    read_behind_busy_link(server, clients, [get("/value")] * 15)


@pytest.mark.needs("network")
def test_a_crowd_that_has_missed_events_keeps_its_connections(scope):
    server = start_on_own_host(scope)
    clients = [server.client(timeout_ms=600_000) for _ in range(500)]
    paths = [f"/{n:060}" for n in range(1000)]

    # Each watch gets an event, because its node does not exist.
    read_behind_busy_link(server, clients, [wire.set_watches(paths, exist=False)])


@pytest.mark.needs("network")
@pytest.mark.needs("openssl")
def test_a_crowd_with_tls_behind_a_busy_link_keeps_its_connections(scope):
    pem = certificate(scope, "server")
    server = start_on_own_host(scope, "client.portUnification=true", "ssl.clientAuth=none", stores(pem, "ssl"))
    # A socket takes only a part of a response, as a new one does under CUBIC.
    server.host.run("tee", "/proc/sys/net/ipv4/tcp_wmem", script="4096 16384 16384")
    tls = ssl.create_default_context(cafile=pem)
    tls.check_hostname = False
    clients = [server.client(timeout_ms=600_000, tls=tls) for _ in range(1100)]
    clients[0].pipeline([create("/value", 100_000)])

    read_behind_busy_link(server, clients, [get("/value")])
    assert server.peak_mib() < 40, "the responses were encrypted without room for them"


def test_a_read_that_waits_for_buffers_gets_its_response_before_its_event(scope):
    server = start(scope, 64)
    reader, writer, *paused = connect(server, 302)
    writer.pipeline([create("/large", 50_000)])
    send_together(server, paused, lambda _: [get("/value")] * 30)
    writer.pipeline([put("/small", 10)])

    reader.send([wire.operation(wire.GET_DATA, "/large", b"\1")])
    for path in ["/small"] * 10 + ["/large"]:
        writer.pipeline([put(path, 10)])
    equal(int.from_bytes(reader.read_frame()[:4], "big", signed=True), reader.xid)


def test_reads_of_a_value_that_the_same_pipeline_enlarges_are_served(scope):
    server = start(scope, 256)
    clients = connect(server, 40)
    clients[0].pipeline(create(f"/{n}") for n in range(len(clients)))

    send_together(server, clients, lambda n: [put(f"/{n}", VALUE), *[get(f"/{n}")] * 900])
    equal(results(clients, 901), {0})
    assert server.peak_mib() < 256


@pytest.mark.needs("strace")
@pytest.mark.parametrize("is_multi", [False, True], ids=["get_data", "multi_read"])
def test_reads_of_values_that_another_client_enlarges_are_served(scope, is_multi):
    server = start(scope, 128, settings=["admin.enableServer=true"])
    publisher, *clients = connect(server, 201)
    paths = [f"/{n}" for n in range(60)]
    publisher.pipeline(map(create, paths))
    reads = [wire.multi(wire.MULTI_READ, map(get, paths))] if is_multi else [*map(get, paths)]

    def held_requests():
        waits = server.request("/metrics").by_label("oxkeeper_request_waits_total")
        return server.mntr("outstanding_requests") + sum(waits.values())

    # The reads arrive while the values are still empty.
    stall = server.stall_disk()
    publisher.send([multi(*(put(path, VALUE) for path in paths))])
    wait("the publication to arrive", lambda: server.mntr("outstanding_requests"))
    for client in clients:
        client.send([put("/small", 10), *reads])
    wait("the reads to arrive", lambda: held_requests() > len(clients))
    stall.stop()

    equal(results(clients, 1 + len(reads)), {0})
    assert server.peak_mib() < 128


@pytest.mark.needs("network")
def test_multi_reads_that_precede_the_write_that_enlarges_them_are_served(scope):
    cluster = Cluster(scope).configure("ooo", "maxSessionTimeout=600000", round_trip=0.2, memory_limit_mib=256)
    follower, _, leader = cluster.start()
    publisher = leader.client()
    clients = in_parallel(lambda _: follower.client(), range(200))
    paths = [f"/{n}" for n in range(60)]
    publisher.pipeline(map(create, paths))
    reads = [wire.multi(wire.MULTI_READ, map(get, paths[n : n + 15])) for n in range(0, 60, 15)]

    publisher.send([multi(*(put(path, VALUE) for path in paths))])
    for client in clients:
        client.send([(wire.SYNC, "/"), *reads])

    equal(results(clients, 1 + len(reads)), {0})
    assert follower.peak_mib() < 256


@pytest.mark.needs("cc")
@pytest.mark.parametrize("is_closing", [False, True], ids=["open", "closing"])
def test_a_client_that_does_not_take_its_postponed_responses_stops_no_writer(scope, is_closing):
    # Larger requests leave the buffers enough room for this client, however much the view takes.
    server = start(scope, 96, settings=["jute.maxbuffer=3000000"], sync_delay=0)
    idle, writer = connect(server, 2)
    paths = [f"/{n}" for n in range(4000)]
    writer.pipeline(create(path, 10_000) for path in paths)

    # The unread values keep a closing connection open.
    server.set_sync_delay(0.5)
    idle.send([*[get("/value")] * 20, create("/small/" + "x" * VALUE), *[wire.get_children("/small")] * 900])
    if is_closing:
        idle.socket.shutdown(socket.SHUT_WR)
    equal(writer.one(put("/0", 10_000)), 0)
    server.set_sync_delay(0)

    for _ in range(2):
        writer.pipeline(put(path, 10_000) for path in paths)

    # A view is abandoned only after writers have waited for it in vain.
    assert "abandoning" not in server.log.read_text()
    assert server.peak_mib() < 96


def test_a_slow_reader_of_an_enlarged_value_keeps_no_other_node(scope):
    server = start(scope, 96)
    slow, writer = connect(server, 2)
    paths = [f"/{n}" for n in range(5000)]
    writer.pipeline(create(path, 10_000) for path in paths)

    send_together(server, [slow], lambda _: [put("/small", VALUE), *[get("/small")] * 900])
    equal(slow.result(), 0)
    writer.pipeline(put(path, 10_000) for path in paths)
    equal(results([slow], 900), {0})


@pytest.mark.parametrize(("threads", "writes"), [(2, 0), (2, 1), (8, 0)])
def test_huge_reads_take_turns_within_the_limit(scope, threads, writes):
    server = start(scope, 128, threads)
    clients = connect(server, 8)
    paths = [f"/{n}" for n in range(1500)]
    clients[0].pipeline(create(path, 10_000) for path in paths)

    requests = [put("/small", 10)] * writes + [wire.multi(wire.MULTI_READ, map(get, paths))]
    send_together(server, clients, lambda _: requests)
    equal(results(clients, len(requests)), {0})
    assert server.peak_mib() < 128


@pytest.mark.needs("cc")
def test_responses_that_wait_for_a_new_leader_stay_within_the_limit(scope):
    cluster = Cluster(scope).configure("ooo", "syncLimit=600", "maxSessionTimeout=600000", sync_delay=0, memory_limit_mib=256)
    follower, other, leader = cluster.start()
    publisher, *readers = connect(follower, 6)
    publisher.pipeline([create("/small"), create("/parent")])

    def is_logged(marker):
        return any(marker in log.read_bytes() for log in follower.data.glob("version-2/log.*"))

    # Nothing is committed, so the follower expects an empty listing.
    other.freeze()
    leader.set_sync_delay(600)
    publisher.send([multi(*(create(f"/parent/published{n:06000}") for n in range(20)))])
    wait("the children's proposal", lambda: is_logged(b"published"))
    for n, reader in enumerate(readers):
        reader.send([put("/small", 0), *[wire.get_children("/parent")] * 500, create(f"/after-{n:02}")])
    wait("the readers' proposals", lambda: all(is_logged(b"/after-%02d" % n) for n in range(len(readers))))

    leader.process.kill()
    other.process.send_signal(signal.SIGCONT)
    wait("a new leader", lambda: follower.leads() or other.leads())
    follower.wait()
    equal(Pipeline(follower).one(get("/small")), 0)
    assert follower.peak_mib() < 256
