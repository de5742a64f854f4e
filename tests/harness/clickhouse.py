"""Runs ClickHouse (chDB) against servers."""

import importlib.machinery
import importlib.util
import multiprocessing
import os
import re
from collections.abc import Callable, Sequence
from concurrent.futures import ProcessPoolExecutor

from harness.launcher import Scope, Server
from harness.ports import HOST

Query = Callable[[str], str]
SESSION = None


def open_session(directory: str, config: str) -> None:
    global SESSION
    # Without this, ClickHouse asks the cloud's metadata service for credentials.
    os.environ["AWS_EC2_METADATA_DISABLED"] = "true"
    # Importing the package opens and closes a session, after which S3Queue fails with "Shutdown was called".
    package = importlib.util.find_spec("chdb")
    assert package and package.submodule_search_locations, "run this with tests/python --with clickhouse"
    spec = importlib.machinery.PathFinder.find_spec("_chdb", package.submodule_search_locations)
    assert spec and spec.loader, "chdb has no extension module _chdb"

    extension = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(extension)
    SESSION = extension.connect(f"{directory}?config-file={config}")


def run(sql: str) -> str:
    assert SESSION is not None
    return str(SESSION.query(sql, "TabSeparated")).strip()


def clickhouse(scope: Scope, servers: Sequence[Server], settings: str = "", zookeeper: str = "") -> Query:
    """Starts ClickHouse in a child process, because chDB reads one configuration per process.

    `settings` adds top-level elements to the configuration, and `zookeeper` adds elements to <zookeeper>.
    """
    nodes = "".join(f"<node><host>{HOST}</host><port>{server.port}</port></node>" for server in servers)
    config = scope.dir / "clickhouse.xml"
    config.write_text(f"""<clickhouse>
        <send_crash_reports><enabled>false</enabled><send_logical_errors>false</send_logical_errors></send_crash_reports>
        <s3><use_environment_credentials>false</use_environment_credentials></s3>
        <zookeeper>{nodes}{zookeeper}</zookeeper>
        <zookeeper_load_balancing>in_order</zookeeper_load_balancing>
        <keeper_map_path_prefix>/maps</keeper_map_path_prefix>
        {settings}
    </clickhouse>""")
    arguments = (str(scope.dir / "clickhouse"), str(config))
    others = multiprocessing.active_children()
    pool = scope.enter_context(ProcessPoolExecutor(1, multiprocessing.get_context("spawn"), open_session, arguments))

    def query(sql: str) -> str:
        return pool.submit(run, sql).result(timeout=300)

    query("SELECT 1")
    # ClickHouse would wait for its servers while it shuts down.
    for worker in set(multiprocessing.active_children()) - set(others):
        scope.callback(worker.kill)
    return query


def fill(query: Query, table: str, rows: int) -> None:
    """Each insert is one multi, which must fit in the default jute.maxbuffer."""
    query(f"CREATE TABLE {table} (key UInt64, value String) ENGINE = KeeperMap('/{table}') PRIMARY KEY key")
    for first in range(0, rows, 5000):
        query(f"INSERT INTO {table} SELECT number, toString(number) FROM numbers({first}, {min(5000, rows - first)})")


def scan(query: Query, table: str, rows: int) -> None:
    result, total = query(f"SELECT count(), sum(key), sum(toUInt64(value)) FROM {table}"), rows * (rows - 1) // 2
    if result != f"{rows}\t{total}\t{total}":
        raise RuntimeError(f"the scan of {rows} rows returned {result}")


def requests(servers: Sequence[Server]) -> int:
    """How many packets the servers have received, including this query."""
    return sum(int(re.findall(r"Received: (\d+)", server.query("srvr"))[0]) for server in servers)
