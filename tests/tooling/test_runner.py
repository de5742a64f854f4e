"""Runs a copy of ./test on made-up parts: a green CI run must mean that everything ran."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]


class Checkout:
    """A directory with the runner, and without parts."""

    def __init__(self, root):
        self.root = root
        self.output = ""
        self.rows = {}
        (root / "tests/parts").mkdir(parents=True)
        (root / "tests/parts/table").touch()
        (root / ".ci").mkdir()
        for name in ("test", ".ci/run", "tests/expected-skips"):
            shutil.copy(ROOT / name, root / name)
        self.script("install", 'echo "installing [$*]"')

    def script(self, name, body):
        path = self.root / "tests" / name
        path.write_text(f"#!/bin/sh\n{body}\n")
        path.chmod(0o755)

    def part(self, name, columns, body, moves=""):
        self.script(f"parts/{name}", body)
        self.rows[name] = f"# A sample\n{name} {columns} tests/parts/{name}\n  moves {moves}\n"
        (self.root / "tests/parts/table").write_text("".join(self.rows.values()))

    def run(self, *arguments, program="test", **environment):
        """Returns the exit status and the closing line, or the error if nothing ran."""
        environment["PATH"] = os.environ["PATH"]
        command = [self.root / program, *arguments]
        done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=120, check=False)
        self.output = done.stdout or done.stderr
        return done.returncode, self.output.splitlines()[-1]

    def run_part(self, body, moves="", **environment):
        self.part("sample", "interop install", body, moves)
        return self.run("--interop", **environment)

    def started(self):
        return {line.split()[1] for line in self.output.splitlines() if line.endswith(" begins")}


@pytest.fixture
def checkout(tmp_path):
    return Checkout(tmp_path)


@pytest.fixture
def tiers(checkout):
    checkout.part("compile", "first -", "touch compiled")
    checkout.part("build", "interop -", "touch built")
    checkout.part("pure", "quick -", "true")
    checkout.part("first", "first compile", "test -f compiled")
    checkout.part("second", "interop install,build", "test -f built")
    checkout.part("third", "full install,build", '[ "$TEST_FULL" = yes ]')
    return checkout


@pytest.mark.parametrize(
    ("arguments", "parts", "installation"),
    [
        ("", "compile first", None),
        ("--install", "compile first", None),
        ("--only first", "compile first", None),
        ("--only first --only build", "compile first build", None),
        ("--only build", "build", None),
        ("--only second", "build second", "[]"),
        ("--interop", "build second", "[]"),
        ("--interop --install", "build second", "[--install]"),
        ("--interop --no-install", "build second", None),
        ("--full", "compile build first second third", "[]"),
    ],
)
def test_options_select_the_parts_and_the_installation(tiers, arguments, parts, installation):
    assert tiers.run(*arguments.split())[0] == 0
    assert tiers.started() == set(parts.split())

    calls = [line.split()[1] for line in tiers.output.splitlines() if line.startswith("installing")]
    assert calls == ([installation] if installation else [])


def test_the_first_tier_names_the_others(tiers):
    assert tiers.run() == (0, "1 passed, 0 failed, 0 skipped")
    assert "./test --interop adds" in tiers.output
    assert "./test --full adds" in tiers.output


def test_ci_runs_two_tiers_and_fails_with_either(tiers):
    assert tiers.run(program=".ci/run")[0] == 0
    assert tiers.started() == {"compile", "first", "build", "second"}

    tiers.script("parts/second", "false")
    assert tiers.run(program=".ci/run")[0] == 1

    tiers.script("parts/second", "true")
    tiers.script("parts/first", "false")
    assert tiers.run(program=".ci/run")[0] == 1


def test_long_parts_run_with_full_or_by_name(tiers):
    assert tiers.run("--full", "--only", "third") == (0, "1 passed, 0 failed, 0 skipped")
    assert tiers.run("--only", "third") == (1, "0 passed, 1 failed, 0 skipped")


def test_a_second_run_does_not_disturb_the_first(tiers):
    tiers.script("parts/first", "./test --only build >/dev/null")

    assert tiers.run() == (0, "1 passed, 0 failed, 0 skipped")


def test_a_failed_build_stops_the_parts_that_need_it(tiers):
    tiers.script("parts/compile", "false")
    assert tiers.run() == (1, "0 passed, 1 failed, 0 skipped")
    assert tiers.started() == {"compile"}


def test_a_run_in_which_nothing_passed_fails(tiers):
    tiers.script("parts/second", "echo 'skip curator: needs a JDK'")
    assert tiers.run("--only", "second") == (1, "0 passed, 0 failed, 1 skipped")


@pytest.mark.parametrize("line", ["test result: ok. 0 passed; 0 failed; 0 ignored", "4 deselected in 0.1s"])
def test_a_filter_that_matches_nothing_fails(checkout, line):
    assert checkout.run_part(f"echo '{line}'") == (1, "0 passed, 1 failed, 0 skipped")


def test_a_missing_tool_fails_only_in_ci(checkout):
    part = "echo 'ok kazoo'; echo 'skip curator: needs a JDK'"
    assert checkout.run_part(part) == (0, "1 passed, 0 failed, 1 skipped")
    assert checkout.run_part(part, CI="true") == (1, "1 passed, 1 failed, 0 skipped")


def test_a_rust_test_that_skips_itself_has_not_passed(checkout):
    part = "echo 'skip rust: OCSP: no openssl'; echo 'test result: ok. 3 passed; 0 failed; 0 ignored'"
    assert checkout.run_part(part) == (0, "2 passed, 0 failed, 1 skipped")
    assert checkout.run_part(part, CI="true") == (1, "2 passed, 1 failed, 0 skipped")


def test_ignored_rust_tests_and_quoted_results_are_not_counted(checkout):
    part = """
        echo '    test result: FAILED. 0 passed; 1 failed; 0 ignored'
        echo 'test result: FAILED. 3 passed; 1 failed; 2 ignored'
        exit 101
    """
    assert checkout.run_part(part) == (1, "3 passed, 1 failed, 0 skipped")


@pytest.mark.parametrize("layout", ["{}", "===== {} (0:01:05) ====="])
def test_pytest_results_are_counted_and_listed(checkout, layout):
    listed = ["FAILED a.py::test_b - wrong", "ERROR a.py::test_c", "SKIPPED [2] a.py:3: needs Java"]
    closing = layout.format("1 failed, 3 passed, 2 skipped, 4 deselected, 5 warnings, 1 error in 65.0s")
    part = "".join(f"echo '{line}'\n" for line in [*listed, closing]) + "exit 1"

    assert checkout.run_part(part) == (1, "3 passed, 2 failed, 2 skipped")
    for line in listed:
        assert f"  sample.log:{line}" in checkout.output


def test_a_check_for_another_topology_may_be_skipped_in_ci(checkout):
    part = "echo 'ok create'; echo 'skip reconfig: needs an ensemble and its super user'"
    assert checkout.run_part(part, CI="true") == (0, "1 passed, 0 failed, 1 skipped")


def test_running_out_of_time_is_a_skip_except_in_ci(checkout):
    assert checkout.run_part("true", TEST_MINUTES="0") == (1, "0 passed, 0 failed, 1 skipped")
    assert checkout.run_part("true", TEST_MINUTES="0", CI="true") == (1, "0 passed, 1 failed, 0 skipped")


def test_a_failed_installation_fails_only_in_ci(checkout):
    checkout.script("install", "false")
    assert checkout.run_part("true") == (0, "1 passed, 0 failed, 1 skipped")
    assert checkout.run_part("true", CI="true") == (1, "1 passed, 1 failed, 0 skipped")


def test_a_part_that_dies_after_passing_checks_fails(checkout):
    assert checkout.run_part("echo 'ok first'; exit 3") == (1, "1 passed, 1 failed, 0 skipped")


def test_a_selection_that_names_no_part_is_refused(tiers):
    for name in ("nope", "s*", "second second"):
        assert tiers.run("--only", name) == (2, f"./test: no part '{name}'; see ./test --list")
    assert tiers.run("--only", ",")[0] == 2
    assert tiers.run("--only")[0] == 2


@pytest.mark.parametrize("row", ["new frist - true", "new first biuld true", "new first -", "first first - true"])
def test_a_mistyped_or_repeated_row_is_refused(tiers, row):
    table = tiers.root / "tests/parts/table"
    table.write_text(table.read_text() + row)

    assert tiers.run()[0] == 2
    assert tiers.output.startswith("./test: tests/parts/table: ")


def test_the_table_runs_every_script():
    named = {word for word in (ROOT / "tests/parts/table").read_text().split() if word.startswith("tests/parts/")}
    assert named == {f"tests/parts/{script.name}" for script in ROOT.glob("tests/parts/*") if script.name != "table"}


def test_help_succeeds_and_a_bad_option_or_job_count_is_refused(checkout):
    assert checkout.run("--help")[0] == 0
    assert checkout.run("--ful") == (2, "./test: unknown option '--ful'; see ./test --help")
    assert checkout.run(TEST_JOBS="0") == (2, "./test: TEST_JOBS must be a positive number, got '0'")


def test_a_part_must_move_the_metrics_that_it_lists(checkout):
    body = 'echo "ok test"\nprintf "%s\\n" reads {} >>"$MOVED_METRICS"'
    assert checkout.run_part(body.format("writes"), "reads writes") == (0, "1 passed, 0 failed, 0 skipped")

    assert checkout.run_part(body.format("writes_total"), "reads writes") == (1, "1 passed, 1 failed, 0 skipped")
    assert "no test saw the metric writes move" in checkout.output
