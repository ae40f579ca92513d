"""Runs `ringlog bench` with a time limit, and formats its results for Markdown tables."""

import json
import subprocess
from typing import Any

import rig

Report = dict[str, Any]
# An invalid run (6) still has a report, which gives the reasons.
MEASURED_EXIT_CODES = (0, 6)
CLEANUP_SECONDS = 10
RETENTION_CHECK = "log.retention.check.interval.ms=500"


def repeated(flag: str, *values: str) -> list[str]:
    return [word for value in values for word in (flag, value)]


def retention(keep_mib: int, segment_mib: int) -> list[str]:
    """The flags for a topic that keeps this much per partition."""
    sizes = (f"retention.bytes={keep_mib * rig.MIB}", f"segment.bytes={segment_mib * rig.MIB}")
    return repeated("--topic-config", *sizes, "file.delete.delay.ms=0")


def run(binary: str, place: str, flags: list[str], timeout_s: float, cpus: str = "1") -> Report:
    """The report of a complete run. Anything else, including a failed data check, raises an error."""
    with rig.scratch(place) as out:
        command = ["taskset", "--cpu-list", cpus, binary, "bench", *flags, "--json", "--out", out, "--data", place]
        command += ["--report-interval", "0s"]
        if "--idempotence" not in flags:
            command.append("--idempotence=false")
        with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as load:
            try:
                output, errors = load.communicate(timeout=timeout_s)
            except subprocess.TimeoutExpired:
                # SIGTERM lets the benchmark delete its topic.
                load.terminate()
                load.communicate(timeout=CLEANUP_SECONDS)
                raise RuntimeError(f"ringlog bench did not finish in {timeout_s:.0f} s") from None
            finally:
                load.kill()
    report: Report = json.loads(output or "{}")
    if load.returncode not in MEASURED_EXIT_CODES or report["partial"]:
        raise RuntimeError(f"ringlog bench exited with {load.returncode}: {errors[-300:]} {report.get('check', '')}")
    return report


def backlog(report: Report) -> Report:
    """The run's journal backlog, which is empty for a broker without one."""
    return report["broker"].get("backlog") or {"start_bytes": 0, "end_bytes": 0, "limit_reached": False}


def table_row(*cells: str) -> str:
    return "| " + " | ".join(" ".join(cell.split()).replace("|", "\\|") for cell in cells) + " |"


def table_head(*titles: str) -> str:
    return table_row(*titles) + "\n" + "|---" * len(titles) + "|"
