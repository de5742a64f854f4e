"""Scrapes /metrics in the background, to measure what monitoring costs."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from threading import Event

from harness.launcher import Server


@contextmanager
def scraping(servers: list[Server]) -> Iterator[None]:
    """Scrapes each server once a second. A failed scrape fails the run when the block ends."""
    stopped = Event()

    def scrape() -> None:
        while not stopped.wait(1):
            for server in servers:
                if b"znode_count" not in server.request("/metrics", timeout=30).body:
                    raise RuntimeError(f"port {server.admin_port} returned no metrics")

    with ThreadPoolExecutor(1) as pool:
        scraper = pool.submit(scrape)
        try:
            yield
        finally:
            stopped.set()
        scraper.result()
