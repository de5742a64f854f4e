"""Full volumes of real file systems, on loop devices in a private mount namespace."""

import contextlib
import os
import subprocess

import pytest

from harness.admin import Server
from harness.checks import equal, wait
from harness.environment import run_binary
from harness.network import make_mounts_private
from harness.wire import delete

from .load import MIB, Pipeline, create, get, put

pytestmark = [pytest.mark.full, pytest.mark.needs("root", "mkfs.xfs", "mkfs.btrfs")]

VALUE = 500_000


def sh(line):
    subprocess.run(line, shell=True, check=True, capture_output=True)


@pytest.fixture(scope="module", autouse=True)
def private_mounts():
    make_mounts_private()


def volume(scope, mkfs, mib):
    top = scope.dir / "volume"
    sh(f"truncate -s {mib}M {top}.img && {mkfs} -q {top}.img && mkdir {top} && mount -o loop {top}.img {top}")
    scope.callback(sh, f"umount -l {top}")
    return top


def fill(directory):
    for size in (MIB, 4096, 1):
        with contextlib.suppress(OSError), open(directory / "filler", "ab", buffering=0) as file:
            while file.write(bytes(size)):
                pass
        os.sync()


def start(scope, *lines):
    server = Server(scope, *lines).start().ready()
    client = Pipeline(server)
    equal(client.run([create("/node"), create("/spare")]), [0, 0])
    return server, client


def cleanup(*directories):
    result = run_binary("cleanup", *directories, "-n", "3")
    assert result.returncode == 0, result
    return result.stdout


def test_btrfs_quota(scope):
    data = volume(scope, "mkfs.btrfs", 2048) / "data"
    sh(f"btrfs quota enable {data.parent} && btrfs subvolume create {data} && btrfs qgroup limit 100M {data}")
    server, client = start(scope, f"dataDir={data}")
    client.until_refused(lambda _: put("/node", VALUE), 1)
    server.logs("its quota is used up")
    equal(Pipeline(server).one(delete("/spare")), 0)
    sh(f"btrfs qgroup limit 160M {data}")
    wait("writes after the quota was raised", lambda: client.one(put("/node", VALUE)) == 0)
    client.until_refused(lambda _: put("/node", VALUE), 1)
    server.stop()
    assert "its quota is used up" in cleanup(data)
    client = Pipeline(server.start().ready())
    equal({client.one(put("/node", VALUE)) for _ in range(60)}, {0})


def test_cleanup_on_a_full_xfs(scope):
    data = volume(scope, "mkfs.xfs", 320)
    server, client = start(scope, f"dataDir={data}")
    equal({client.one(put("/node", VALUE)) for _ in range(200)}, {0})
    server.stop()
    fill(data)
    cleanup(data)
    client = Pipeline(server.start().ready())
    assert len(client.exchange(1, *get("/node"))) > VALUE
    equal(client.one(put("/node", VALUE)), 0)
