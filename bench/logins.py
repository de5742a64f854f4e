#!/usr/bin/env python3
"""Compares SASL-authenticated sessions per second with a warmed-up ZooKeeper 3.9.5, on one server.

Each session connects, logs in and closes, which takes two synced writes. GSSAPI needs krb5-kdc and krb5-admin-server.
The generator has one thread: the closer it is to 100% busy, the more it limits the rate.
"""

import argparse
import contextlib
import os
import subprocess
import tempfile
from pathlib import Path

import tools
from harness.launcher import ROOT, command, ensemble

KDC = ROOT / "tests/server/sasl/kdc"
SETTINGS = """clientPortListenBacklog=4096
authProvider.sasl=org.apache.zookeeper.server.auth.SASLAuthenticationProvider
sessionRequireClientSASLAuth=true
"""


def set_up(mechanism: str, stack: contextlib.ExitStack) -> Path:
    """Returns a JAAS file for server and client, and points the environment at it and at the KDC."""
    work = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="oxkeeper-logins-")))
    jaas = work / "jaas.conf"
    flags = f"-Djava.security.auth.login.config={jaas}"
    if mechanism == "GSSAPI":
        stack.callback(subprocess.call, [KDC, "stop", work])
        subprocess.check_call([KDC, "start", work, "server=zookeeper/localhost", "app=app"])
        os.environ["KRB5_CONFIG"] = str(work / "krb5.conf")
        flags += f" -Djava.security.krb5.conf={work}/krb5.conf"
        module = "com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true"
        server = f'keyTab="{work}/server.keytab" principal="zookeeper/localhost"'
        client = f'keyTab="{work}/app.keytab" principal="app"'
    else:
        module = "org.apache.zookeeper.server.auth.DigestLoginModule required"
        server, client = 'user_app="secret"', 'username="app" password="secret"'
    jaas.write_text(f"Server {{ {module} {server}; }};\nClient {{ {module} {client}; }};\n")
    os.environ["SERVER_JVMFLAGS"] = flags
    return jaas


def build() -> str:
    """Kerberos needs a dynamically linked binary, so the default is not the static package's."""
    if "OXKEEPER_BIN" not in os.environ:
        subprocess.check_call(["cargo", "build", "--profile", "dist", "--quiet", "-poxkeeper"], cwd=ROOT)
        os.environ["OXKEEPER_BIN"] = str(tools.TARGET / "dist/oxkeeper")
    return tools.build()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--mechanism", choices=["DIGEST-MD5", "GSSAPI"], help="default: both")
    parser.add_argument("--warmup", type=int, default=26, help="seconds of load before ZooKeeper is measured")
    parser.add_argument("--seconds", type=int, default=4)
    parser.add_argument("--clients", type=int, default=128)
    options, binary = parser.parse_args(), build()
    print("| Mechanism | Server | Sessions/s | Server CPU per session | Generator busy |\n|---|---|---|---|---|")
    for mechanism in [options.mechanism] if options.mechanism else ["DIGEST-MD5", "GSSAPI"]:
        with contextlib.ExitStack() as stack:
            arguments = f"--jaas {set_up(mechanism, stack)} --clients {options.clients} --seconds"
            for name, program, warmup in ("Oxkeeper", binary, 0), ("ZooKeeper 3.9.5", "3.9.5", options.warmup):
                with ensemble(command(program), settings=SETTINGS) as running:
                    if warmup:
                        tools.load(running, f"{arguments} {warmup}", tool="oxkeeper-logins")
                    result = tools.load(running, f"{arguments} {options.seconds}", tool="oxkeeper-logins")
                rate, busy = result["rate"], result["rate"] * result["generator_us"] / 1e6
                print(f"| {mechanism} | {name} | {rate:,.0f} | {result['server_us']:.0f} µs | {busy:.0%} |", flush=True)


if __name__ == "__main__":
    main()
