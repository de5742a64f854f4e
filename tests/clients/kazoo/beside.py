"""kazoo's recipes on command, for `oxkeeper-ensembles beside`: a request in each line of the input, its answer in a line of the output:
`= VALUE`, or `! WHY`. Times are milliseconds; `-` stands for nothing.

What kazoo must be told so that it takes part in Curator's layout stands in SEATS.
"""
import logging, signal, sys, threading, time

from kazoo.client import KazooClient
from kazoo.exceptions import KazooException, LockTimeout
from kazoo.recipe.cache import TreeCache

SESSION = 4  # seconds; shorter than the pauses that this program is given
SEATS = {
    "lock": lambda path: zk.Lock(path, "kazoo", extra_lock_patterns=["-lock-"]),
    "read": lambda path: zk.ReadLock(path, "kazoo", extra_lock_patterns=["__WRIT__"]),
    "write": lambda path: zk.WriteLock(path, "kazoo", extra_lock_patterns=["__WRIT__", "__READ__"]),
    # As documented: it knows its own names alone.
    "untold": lambda path: zk.Lock(path, "kazoo"),
}
kept, running, added, over = {}, [], [0], threading.Event()


def keep(kind, path, what):
    kept[kind, path] = what
    return what


def election(path):
    """An election that is told, too: its lock is made without a word of others."""
    election = zk.Election(path, "kazoo")
    election.lock = SEATS["lock"](path)
    return election


class Selected:
    """An election leads as long as a function runs."""

    def __init__(self, path):
        self.leads, self.resigned, self.election = threading.Event(), threading.Event(), election(path)
        self.thread = threading.Thread(target=self.election.run, args=(self.lead,), daemon=True)

    def lead(self):
        self.leads.set()
        self.resigned.wait()

    def acquire(self, timeout):
        self.thread.start()
        if self.leads.wait(timeout):
            self.path, self.node = self.election.lock.path, self.election.lock.node
            return True
        # It may lead from this very moment on: then it resigns at once.
        self.resigned.set()
        self.election.cancel()
        self.thread.join()
        return False

    def release(self):
        self.resigned.set()
        self.thread.join()


SEATS["selector"] = Selected


def withdraw(lock):
    """kazoo tries only once to delete the node of a failed attempt, which then blocks the lock."""
    zk.sync(lock.path)
    for name in zk.get_children(lock.path):
        if name.startswith(lock.prefix):
            zk.delete(f"{lock.path}/{name}")


def take(kind, path, ms):
    seat = SEATS[kind](path)
    try:
        if seat.acquire(timeout=int(ms) / 1000):
            return seat
    except LockTimeout:
        pass
    zk.retry(withdraw, seat.election.lock if kind == "selector" else seat)
    return None


def fence(seat):
    stat = zk.exists(f"{seat.path}/{seat.node}")
    return stat and stat.czxid


def turn(kind, path, name):
    """Writes twice, and only while its node is there; the largest so far is for the reader to judge."""
    seat = take(kind, path, 2000)
    if not seat:
        return
    try:
        number = fence(seat)
        for step in ["in", "out"]:
            if number is None:
                break
            transaction = zk.transaction()
            transaction.check(f"{seat.path}/{seat.node}", -1)
            transaction.create(f"{path}-log/w-", f"{number} {name} {step}".encode(), sequence=True)
            if any(isinstance(result, Exception) for result in transaction.commit()):
                break
            time.sleep(0.001)
    finally:
        seat.release()


def add(path):
    counter = zk.Counter(path, support_curator=True)
    counter += 1
    added[0] += 1
    time.sleep(0.005)


def again(function, *args):
    def work():
        while not over.is_set():
            try:
                function(*args)
            except KazooException:
                time.sleep(0.01)  # the connection, the session, or the lock is lost: another turn will come

    running.append(threading.Thread(target=work, daemon=True))
    running[-1].start()


def tree(cache, path):
    data = cache.get_data(path)
    found = [] if data is None else [f"{path}={data.data.decode()}"]
    return found + [line for name in cache.get_children(path) or [] for line in tree(cache, f"{path}/{name}")]


def done(_):
    return ""


def answer(verb, kind="", path="", more="", *_):
    if verb == "take":
        seat = take(kind, path, more)
        return fence(keep(kind, path, seat)) if seat else "-"
    if verb == "give":
        return done(kept.pop((kind, path)).release())
    if verb == "get":
        return zk.Counter(path, support_curator=True).value
    if verb == "add":
        counter = zk.Counter(path, support_curator=True)
        for _ in range(int(more)):
            counter += 1
        return ""
    if verb == "barrier":
        barrier = zk.Barrier(path)
        step = {"set": barrier.create, "remove": barrier.remove, "wait": lambda: barrier.wait(int(more) / 1000)}[kind]
        return str(step()).lower()
    if verb == "double":
        if kind == "enter":
            barrier = keep("double", path, zk.DoubleBarrier(path, int(more)))
            barrier.enter()
            return str(barrier.participating).lower()
        kept.pop(("double", path)).leave()
        return "true"
    if verb == "join":
        return done(keep("party", path, zk.ShallowParty(path, kind)).join())
    if verb == "members":
        return ",".join(sorted(kept["party", path]))
    if verb == "leave":
        return done(kept.pop(("party", path)).leave())
    if verb == "follow":
        return done(keep("cache", path, TreeCache(zk, path)).start())
    if verb == "cached":
        return ",".join(sorted(tree(kept["cache", path], path)))
    if verb == "turns":
        return done(again(turn, kind, path, more))
    if verb == "adds":
        return done(again(add, path))
    if verb == "halt":
        over.set()
        for thread in running:
            thread.join()
        return added[0]
    raise ValueError(f"no request is called {verb}")


signal.signal(signal.SIGINT, signal.SIG_DFL)  # Ctrl-C ends the whole test, and needs no traceback
logging.disable()  # of lost connections, which are what this is about
# Without an end to its patience: a lock that is not given back stays as long as the session.
endless = {"max_tries": -1, "max_delay": 0.2}
zk = KazooClient(sys.argv[1], timeout=SESSION, connection_retry=dict(endless), command_retry=dict(endless))
zk.start(60)
print("ready", flush=True)
for line in sys.stdin:
    try:
        print("=", answer(*line.split()), flush=True)
    except Exception as error:
        print("!", repr(error).replace("\n", " "), flush=True)
