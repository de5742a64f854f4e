"""Contends for kazoo's recipes. Prints "PATH holder|waiting SESSION [DATA]" in queue order, and then waits to be killed."""

import sys
import threading
import time

from kazoo.client import KazooClient


def contend(path, state, recipe, queue=None, **options):
    client = KazooClient(sys.argv[1], timeout=30)
    client.start()
    session = f"{client.client_id[0]:#x}"
    name = f"worker-{session}"
    lock = getattr(client, recipe)(path, identifier=name, **options)
    if state == "holder":
        lock.acquire()
    else:
        before = len(client.get_children(queue or path))
        threading.Thread(target=lock.acquire, daemon=True).start()
        while len(client.get_children(queue or path)) == before:
            time.sleep(0.01)
    # A semaphore passes no name to its internal lock.
    print(path, state, session, "" if queue else name, flush=True)


contend("/kazoo", "holder", "Lock")
contend("/kazoo", "waiting", "Lock")
for state, recipe in (("holder", "ReadLock"), ("holder", "ReadLock"), ("waiting", "WriteLock"), ("waiting", "ReadLock")):
    contend("/kazoo-shared", state, recipe)
for state, queue in (("holder", None), ("holder", None), ("waiting", "/kazoo-pool-__lock__")):
    contend("/kazoo-pool", state, "Semaphore", queue, max_leases=2)
print("ready", flush=True)
threading.Event().wait()
