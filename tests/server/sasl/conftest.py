"""One Kerberos realm for each module of SASL tests."""

import pytest

from harness.launcher import Scope

from .logins import Kdc


@pytest.fixture(scope="module", autouse=True)
def kdc():
    pytest.importorskip("kerberos", reason="needs tests/python --with kerberos")
    with Scope("kdc") as scope:
        yield Kdc(scope)
