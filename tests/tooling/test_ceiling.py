"""How bench/ceiling.py reads samples and predicts rates."""

import importlib

import pytest

from harness.launcher import ROOT

OXKEEPER = """\
io-0  7/8   100.001:
\t  4a1 oxkeeper_replica::watch::table::WatchTable::trigger
\t  4b2 oxkeeper_server::core::event_loop::EventLoop<R>::apply_under_write_lock

disk  7/9   100.002:
\t  4c3 oxkeeper_server::shared::core_queue::CoreQueue::work

disk  7/9   100.003:
\tffff __x64_sys_pwrite64

io-0  7/8   100.004:
\t  4d4 oxkeeper_replica::state::WatchAccess::register

io-0  7/8   100.005:
\t  4e5 [unknown]

io-0  7/8   100.006:
\t  4e5 [unknown]
"""


@pytest.fixture
def model(monkeypatch):
    monkeypatch.syspath_prepend(ROOT / "bench")
    return importlib.import_module("ceiling_model")


def cost(model, script):
    return model.cost_of(list(importlib.import_module("cpu_samples").parse(script)), 10)


def test_the_core_is_one_serial_part_on_whichever_thread_it_runs(model):
    server = cost(model, OXKEEPER)

    assert (server.total, server.serial, server.bottleneck, server.write_lock) == (60, 20, "core", 10)
    assert server.shared["watch table"] == 10


def test_zookeepers_pools_are_parallel_and_its_compilers_do_not_count(model):
    threads = [
        ("C2 CompilerThre", 9),
        ("NIOWorkerThread", 9),
        ("NIOServerCxnFac", 5),
        ("SyncThread:3", 3),
        ("LearnerHandler-", 2),
        ("LearnerHandler-", 2),
    ]
    script = "".join(f"{name:>16}  7/{thread}  1.5: \n" * count for thread, (name, count) in enumerate(threads, 8))
    server = cost(model, script)

    assert (server.total, server.serial, server.bottleneck) == (210, 30, "SyncThread:3")
    assert [server.limit(cores) for cores in (1, 4, 8)] == [50, 50, 30]


def test_the_slowest_server_sets_the_predicted_rate(model):
    leader = cost(model, OXKEEPER)
    follower = leader._replace(total=100, serial=4)

    assert model.predicted_rate([leader, follower], 2) == 1e6 / 52
    assert model.predicted_rate([leader, follower], 8) == 1e6 / 25
    assert [model.pipelined_rate([leader, follower], cores) for cores in (2, 8)] == [1e6 / 50, 1e6 / 20]
    assert model.predicted_shared_rate([leader, follower], 40, 2) == 1e6 / 120
