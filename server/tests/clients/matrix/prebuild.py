"""Builds the matrix clients that a set of checks uses. Start it with `../prebuild`."""

import sys
import tomllib
from itertools import pairwise
from pathlib import Path

import checks
import matrix


def main():
    plan = tomllib.loads(Path(matrix.HERE, "clients.toml").read_text())
    commands = (checks.CHECKS[check] for check in checks.SETS[sys.argv[2]])
    clients = [value for command in commands for flag, value in pairwise(command) if flag == "--client"]
    for name in dict.fromkeys(plan["client"][client]["build"] for client in clients):
        matrix.build(name, plan["build"][name], sys.argv[1])


if __name__ == "__main__":
    main()
