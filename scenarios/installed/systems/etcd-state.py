"""Prints the keys, leases, users and roles of `$NODE`, as lines `KIND NAME VALUE`."""

from __future__ import annotations

import binascii
import json
import time

from etcd import NODE, ask, decode, encode

# The read waits until the member has applied all that is committed.
EVERYTHING = {"key": encode("\0"), "range_end": encode("\0")}
ask(NODE, "kv/range", **EVERYTHING, count_only=True)

# A lease ends by itself, and takes its keys with it. Its time to live is rounded down to seconds.
deadlines: dict[str, str] = {}
for lease in [lease["ID"] for lease in ask(NODE, "lease/leases").get("leases", [])]:
    asked, found = time.time(), ask(NODE, "lease/timetolive", ID=lease)
    deadlines[lease] = f"until={asked + int(found.get('TTL', 0)):.3f}"
    print("lease", lease, found.get("grantedTTL"), deadlines[lease])

for entry in ask(NODE, "kv/range", **EVERYTHING).get("kvs", []):
    name, value, lease = decode(entry["key"]), decode(entry.get("value", "")), entry.get("lease", "none")
    shown = value if len(value) < 100 else f"{len(value)} bytes, {binascii.crc32(value.encode()):08x}"
    print("key", name, json.dumps(shown), "lease", lease, deadlines.get(lease, ""))
    print(
        "revisions", name, entry["create_revision"], entry["mod_revision"], entry["version"], deadlines.get(lease, "")
    )

for user in ask(NODE, "auth/user/list").get("users", []):
    print("user", user, *ask(NODE, "auth/user/get", name=user).get("roles", []))

for role in ask(NODE, "auth/role/list").get("roles", []):
    print("role", role)
    for it in ask(NODE, "auth/role/get", role=role).get("perm", []):
        print("permission", role, it.get("permType", "READ"), [decode(it.get(end, "")) for end in ("key", "range_end")])
