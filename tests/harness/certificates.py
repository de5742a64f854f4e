"""Keys and certificates. Needs openssl."""

import subprocess
from pathlib import Path

from harness.launcher import Process, Scope
from harness.ports import HOST

EC = "openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256"
NOT_A_CA = "-addext basicConstraints=CA:FALSE"


def certificate(
    owner: Scope | Process,
    name: str,
    alternative_name: str = f"IP:{HOST}",
    days: int = 2,
    key_command: str = EC,
    options: str = "",
) -> Path:
    """Writes NAME.key and NAME.crt in the owner's directory, and returns NAME.pem, which has both.

    `options` are for `openssl req`. Unless they name a CA, the certificate is self-signed.
    """
    script = f"""{key_command} >{name}.key
        openssl req -x509 -key {name}.key -out {name}.crt -days {days} -subj /CN={name} \
            -addext subjectAltName={alternative_name} {options}
        cat {name}.key {name}.crt >{name}.pem"""
    subprocess.run(["sh", "-ec", script], cwd=owner.dir, check=True)
    return owner.dir / f"{name}.pem"


def stores(path: Path, prefix: str = "ssl.quorum") -> str:
    return f"{prefix}.keyStore.location={path}\n{prefix}.trustStore.location={path}"
