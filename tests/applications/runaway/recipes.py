"""Each round runs kazoo's recipes under new parents. Any exception ends the process."""

import itertools
import sys
import time

from kazoo.client import KazooClient

client = KazooClient(sys.argv[1], timeout=30, command_retry={"max_tries": -1, "max_delay": 1})
client.start()

for n in itertools.count():
    party = client.Party(f"/kazoo/{n}/party", "member")
    with client.Lock(f"/kazoo/{n}/lock"):
        client.Election(f"/kazoo/{n}/election").run(party.join)
        assert list(party) == ["member"]
        party.leave()

    print(f"\nround {n}", flush=True)
    time.sleep(1)
