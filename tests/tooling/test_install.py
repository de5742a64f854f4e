"""Runs a copy of tests/install on a search path of mock commands, which record their calls."""

import shutil
import subprocess

import pytest

from harness.launcher import ROOT

SERVICE_COMMANDS = ["invoke-rc.d", "update-rc.d", "deb-systemd-invoke", "deb-systemd-helper"]
VERSIONS = {
    "javac": "javac 25",
    "mvn": "Apache Maven 3.10.3",
    "go": "go version go1.27.5 linux/amd64",
    "python3": "Python 3.15.1",
    "node": "v27.0.0",
}


class Machine:
    """Has apt-get and root, but lacks most packages."""

    def __init__(self, root):
        self.root = root
        (root / "calls").touch()
        (root / "bin").mkdir()
        (root / "tests").mkdir()
        shutil.copy(ROOT / "tests/install", root / "tests")

        for name in ("bash", "dirname", "grep", "ln", "mktemp", "rm"):
            (root / "bin" / name).symlink_to(shutil.which(name))
        for name in ("apt-get", "cargo", "npm", "systemctl", "service", *SERVICE_COMMANDS):
            self.mock(f"bin/{name}")
        self.mock("bin/id", "echo 0")
        self.mock("tests/python")
        for name, version in VERSIONS.items():
            self.mock(f"bin/{name}", f"echo {version}")

    def mock(self, path, script=""):
        file = self.root / path
        file.write_text(f'#!/bin/sh\necho "{file.name} $*" >>"{self.root}/calls"\n{script}\n')
        file.chmod(0o755)

    def install(self, *arguments, **environment):
        environment["PATH"] = self.root / "bin"
        argv = [self.root / "tests/install", *arguments]
        return subprocess.run(argv, env=environment, capture_output=True, text=True, timeout=120, check=False)

    def calls(self, *prefixes):
        return [line for line in (self.root / "calls").read_text().splitlines() if line.startswith(prefixes)]


@pytest.fixture
def machine(tmp_path):
    return Machine(tmp_path)


@pytest.mark.parametrize(("user", "arguments", "ci"), [(0, [], ""), (0, [], "false"), (1000, ["--install"], "true")])
def test_without_consent_or_root_it_prints_the_command(machine, user, arguments, ci):
    machine.mock("bin/id", f"echo {user}")

    done = machine.install(*arguments, CI=ci)

    assert done.returncode == 1
    assert "sudo apt-get install --no-install-recommends gcc " in done.stdout
    assert machine.calls("apt-get") == []
    assert machine.calls("python "), "tools that need no root are still installed"


@pytest.mark.parametrize(("arguments", "ci"), [(["--install"], ""), ([], "true")])
def test_with_consent_it_installs_what_is_missing(machine, arguments, ci):
    machine.mock("bin/socat")

    assert machine.install(*arguments, CI=ci).returncode == 0

    [call] = machine.calls("apt-get install")
    assert "prometheus" in call.split()
    assert "socat" not in call.split()


def test_neither_it_nor_a_package_controls_a_service(machine):
    # Acts like a package's script. Only the first directory of dpkg's path is used, so that no real command can run.
    script = f"""
        [ "$1" = install ] || exit 0
        for word; do
          case $word in DPkg::Path=*) path=${{word#*=}}; PATH=${{path%%/usr/sbin*}}$PATH ;; esac
        done
        for command in {" ".join(SERVICE_COMMANDS)}; do $command mock-service || exit; done
    """
    machine.mock("bin/apt-get", script)

    assert machine.install("--install").returncode == 0
    assert machine.calls("apt-get install")
    assert machine.calls("systemctl", "service", *SERVICE_COMMANDS) == []


def test_an_unknown_package_is_reported_and_keeps_no_other_out(machine):
    machine.mock("bin/apt-get", 'case "$*" in *socat*) echo "E: no such package"; exit 100 ;; esac')

    done = machine.install("--install")

    assert done.returncode == 1
    assert "Not installed: socat: E: no such package" in done.stdout
    assert any(call.endswith(" prometheus") for call in machine.calls("apt-get install"))


@pytest.mark.parametrize(
    ("command", "script", "needed"),
    [("mvn", "echo Apache Maven 3.9.11", "Maven 3.10"), ("javac", "echo javac 17.0.12", "Java 25"), ("go", "exit 127", "Go 1.27")],
)
def test_an_old_or_missing_language_is_named(machine, command, script, needed):
    machine.mock(f"bin/{command}", script)

    done = machine.install("--install")

    assert done.returncode == 1
    assert done.stdout.count("Not installed") == 1
    assert f"Not installed: {needed} or later" in done.stdout


@pytest.mark.parametrize("is_prebuilt", [True, False])
def test_semver_checks_is_built_only_without_a_prebuilt_one(machine, is_prebuilt):
    machine.mock("bin/micromamba", "true" if is_prebuilt else "false")

    machine.install()

    assert any("--root target/semver " in call for call in machine.calls("cargo install")) != is_prebuilt


def test_an_unknown_option_installs_nothing(machine):
    assert machine.install("--instal", CI="true").returncode == 2
    assert machine.calls("") == []
