"""Attributes the instructions in a callgrind profile to the stages of a request, by the function that executes them."""

import re
from collections import Counter

# The first match counts. Inlined code counts for its caller.
STAGES = {
    "Copying and zeroing": r"^__mem(cpy|move|set)",
    "Digest (CRC-32)": r"crc32fast|oxkeeper_tree::digest|node_digest",
    "Log and its checksum (Adler-32)": r"adler32|oxkeeper_storage|oxkeeper_server::persistence",
    "Allocation and reference counts": r"^_?mi_|^__r(ust|dl)_.*alloc|bytes::bytes|drop_in_place|oxkeeper_types::arena",
    "Encoding, decoding and path checks": r"oxkeeper_proto|from_utf8|oxkeeper_types::path::validate|memchr",
    "Metrics": r"::probe|::observability|::namespaces|top_namespace|::distribution",
    "Validation against pending changes": r"pipeline::prep",
    "Tree: lookups and apply": r"oxkeeper_tree",
    "Zab": r"oxkeeper_zab",
    "Replica: routing, sessions and responses": r"oxkeeper_replica",
    "Peer connections": r"oxkeeper_server::peer",
    "Client connections, queues and locks": r"oxkeeper_server|oxkeeper_machine",
    "Other library code": r"",
}


def instructions_by_stage(profile: str) -> Counter[str]:
    counts: Counter[str] = Counter()
    stage, is_call = "", False
    for line in profile.splitlines():
        if line.startswith("fn="):
            stage = next(name for name, pattern in STAGES.items() if re.search(pattern, line[3:]))
        # The line after `calls=` has the callee's cost, which is counted there.
        elif not is_call and (cost := re.fullmatch(r"[-+*\d]+ (\d+)", line)):
            counts[stage] += int(cost[1])
        is_call = line.startswith("calls=")
    return counts
