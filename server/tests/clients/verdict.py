"""What a check comes to: one line on standard output, and whether it passed."""

import time


def same(what, got, wanted):
    if got != wanted:
        raise AssertionError(f"{what}: {got!r:.200} instead of {wanted!r:.200}")


def check(name, run, seed=None):
    began = time.monotonic()
    try:
        run()
        print(f"PASS {name} ({time.monotonic() - began:.0f} s)", flush=True)
        return True
    except Exception as error:  # each check speaks for itself
        print(f"FAIL {name}: {type(error).__name__} {error}" + ("" if seed is None else f" (seed {seed})"), flush=True)
        return False
