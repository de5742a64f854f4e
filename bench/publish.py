#!/usr/bin/env python3
"""Runs the commands of docs/BENCHMARKS.md, and replaces each table with its command's output.

Needs an idle machine, root, perf, a JDK, Maven and a C compiler.
"""

import argparse
import os
import re
import shlex
import subprocess
import sys
from pathlib import Path

from harness.launcher import ROOT
from tools import TARGET

# An indented command, followed by its output between two markers.
MEASUREMENT = re.compile(r"^    (?P<command>[^\n]+)\n\n<!-- measured -->\n(?P<output>.*?)^<!-- end -->$", re.MULTILINE | re.DOTALL)


def build() -> None:
    """Builds what the environment does not name. Delayed syncs need a dynamically linked server."""
    release = ROOT / TARGET / "release"
    for variable, package, path in [
        ("OXKEEPER_BIN", "oxkeeper", release / "oxkeeper"),
        ("OXKEEPER_BENCH_TOOLS", "oxkeeper-bench", release),
    ]:
        if variable not in os.environ:
            subprocess.run(["cargo", "build", "--release", "--locked", "-p", package], cwd=ROOT, check=True)
            os.environ[variable] = str(path)


def measure(page: Path, command: str) -> bool:
    """A command that fails leaves its table as it is."""
    print(f"$ {command}", file=sys.stderr)
    # On Ctrl-C, `subprocess.run` would kill the benchmark before it has stopped its servers.
    with subprocess.Popen(shlex.split(command), cwd=ROOT, stdout=subprocess.PIPE, encoding="utf-8") as benchmark:
        output, _ = benchmark.communicate()
    print(output, flush=True)
    if benchmark.returncode != 0:
        return False

    text = page.read_text(encoding="utf-8")
    [(start, end)] = [found.span("output") for found in MEASUREMENT.finditer(text) if found["command"] == command]
    page.write_text(f"{text[:start]}\n{output.strip()}\n\n{text[end:]}", encoding="utf-8")
    return True


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("only", nargs="?", default="", help="run only the commands that contain this text")
    parser.add_argument("--page", type=Path, default=ROOT / "docs/BENCHMARKS.md", help="update a copy of the page")
    options = parser.parse_args()
    if not options.page.is_file():
        parser.error(f"{options.page} is not a file")

    measurements = MEASUREMENT.finditer(options.page.read_text(encoding="utf-8"))
    commands = [found["command"] for found in measurements if options.only in found["command"]]
    if not commands:
        parser.error(f"no command in {options.page} contains {options.only!r}")

    build()
    failed = [command for command in commands if not measure(options.page, command)]
    if failed:
        sys.exit("\n".join(["These commands failed, so their tables are unchanged:", *failed]))
    print("Check the page's hardware and conclusions, and the README's figures.", file=sys.stderr)


if __name__ == "__main__":
    main()
