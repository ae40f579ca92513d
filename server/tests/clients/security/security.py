"""The checks of TLS, logins, ACLs and quotas, one after the other: security.py BINARY SCRATCH BUILT [--kafka] [CHECK...]"""

import functools
import os
import shutil
import sys

CLIENTS = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
sys.path[1:1] = [CLIENTS, os.path.join(CLIENTS, "matrix")]

import delegation  # noqa: E402
import edges  # noqa: E402
import goodbye  # noqa: E402
import group_protocols  # noqa: E402
import kafka_tools  # noqa: E402
import logins  # noqa: E402
import matching  # noqa: E402
import mechanisms  # noqa: E402
import permissions  # noqa: E402
import quotas  # noqa: E402
import recorded  # noqa: E402
import request_versions  # noqa: E402
import setups  # noqa: E402
import three_brokers  # noqa: E402
import throttling  # noqa: E402
from places import SCRATCH  # noqa: E402
from verdict import check  # noqa: E402

TABLES = {table.__name__: table for table in (permissions, matching, edges, logins, delegation, throttling, group_protocols, request_versions)}
CHECKS = {
    "every_key": permissions.every_key_is_asked,
    "mechanisms": mechanisms.every_client,
    "key_stores": kafka_tools.key_stores,
    "tools": kafka_tools.users_and_acls,
    "token_tool": kafka_tools.delegation_tokens,
    "quotas": quotas.real_clients,
    "key_forms": setups.key_forms,
    "renewed_files": setups.renewed_files,
    "keys_by_address": setups.keys_by_address,
    "altered_settings": setups.altered_settings,
    "revoked_certificates": setups.revoked_certificates,
    "connection_rate": setups.connection_rate,
    "first_user": setups.first_user,
    "goodbye": goodbye.ends_the_connection,
    "three_brokers": three_brokers.share_their_rules,
    "leaders_by_version": three_brokers.name_leaders_by_version,
}


def main():
    names = [word for word in sys.argv[4:] if word != "--kafka"]
    judge, others = (recorded.record, {}) if "--kafka" in sys.argv else (recorded.compare, CHECKS)
    checks = {name: functools.partial(judge, table) for name, table in TABLES.items()} | others
    if unknown := set(names) - set(checks):
        return f"no check {', '.join(sorted(unknown))}: there are {', '.join(checks)}"
    shutil.rmtree(SCRATCH, ignore_errors=True)
    os.makedirs(SCRATCH)
    passed = [check(f"security {name}", checks[name]) for name in names or checks]
    return 0 if all(passed) else 1


if __name__ == "__main__":
    sys.exit(main())
