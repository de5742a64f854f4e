"""run.py [FILTER...]: tests SASL on the client port of $OXKEEPER_BIN.

TEST_FULL=yes adds the C client, and runs test_protocol.py against ZooKeeper 3.9.5 to check its expectations.
"""

import importlib
import os
import pathlib
import signal
import sys
import traceback

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "admin"))

from fixtures import Kdc
from harness import OXKEEPER, ZOOKEEPER, Scope

FULL = os.environ.get("TEST_FULL") == "yes"


def run(name, test, program, kdc):
    with Scope("sasl") as scope:
        scope.program, scope.kdc = program, kdc
        try:
            test(scope)
        except Exception as error:  # noqa: BLE001 - any error fails the test
            print(f"FAIL {name}: {error!r}", flush=True)
            traceback.print_tb(error.__traceback__)
            scope.print_logs()
            return False
    print(f"ok {name}", flush=True)
    return True


def selected():
    suites = [("sasl", module, OXKEEPER) for module in ("protocol", "server", "clients")]
    for label, module, program in suites + [("zookeeper", "protocol", ZOOKEEPER)] * FULL:
        for function, test in vars(importlib.import_module(f"test_{module}")).items():
            kind, _, subject = function.partition("_")
            name = f"{label} {module}: {subject}"
            if (kind == "test" or (kind == "slow" and FULL)) and any(word in name for word in sys.argv[1:] or [""]):
                yield name, test, program


signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
with Scope("sasl") as shared:
    realm = Kdc(shared)
    results = [run(*case, realm) for case in selected()]
sys.exit(0 if all(results) else 1)
