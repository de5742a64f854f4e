"""Rewrites rustdoc's JSON files so that cargo-semver-checks also checks hidden items.

That tool takes `#[doc(hidden)]` to mean "not API", but a released item stays API when we hide it.
Only an item whose documentation says "Not API." remains hidden.
"""

import json
import sys
from pathlib import Path

HIDDEN = {"other": "#[doc(hidden)]"}


def unhide(crate):
    for item in crate["index"].values():
        documentation = " ".join((item["docs"] or "").split())
        if "Not API." not in documentation:
            item["attrs"] = [attribute for attribute in item["attrs"] if attribute != HIDDEN]
            assert "doc(hidden)" not in str(item["attrs"]), f"rustdoc's format has changed: {item['attrs']}"


for path in map(Path, sys.argv[1:]):
    crate = json.loads(path.read_text())
    unhide(crate)
    path.write_text(json.dumps(crate))
