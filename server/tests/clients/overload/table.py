"""The figures of the runs, as a Markdown table."""

from dataclasses import dataclass, field

HEADINGS = (
    *("limit", "producer  ", "load  ", "MB/s ", "% of peak", "p50 ms", "p99 ms", "light p99 ms", "operation ms"),
    *("min ISR", "elections", "memory MiB", "CPUs", "held s", "failover s", "at rest s", "result"),
)
LEGEND = """\
peak: the highest throughput of any run under that limit. p50, p99: the request latency of the closed loop.
operation: the slowest offset commit, transaction or CreateTopics. elections: of the controller + of partition leaders.
memory: the peak of one broker. CPUs, held: sums over the brokers. failover: from SIGKILL of the controller to the next
acknowledged write on a partition that it led."""


@dataclass
class Row:
    """A figure is `None` if it was not measured."""

    limit: str
    producer: str
    multiple: float | None
    mb_per_s: float | None = None
    p50_ms: float | None = None
    p99_ms: float | None = None
    light_p99_ms: float | None = None
    operation_ms: float | None = None
    smallest_isr: int | None = None
    elections: str = "-"
    memory_mib: float | None = None
    cpus: float | None = None
    held_seconds: float | None = None
    failover_seconds: float | None = None
    failover_at_rest_seconds: float | None = None
    verdicts: list[bool] = field(default_factory=list)

    @property
    def passed(self) -> bool:
        return bool(self.verdicts) and all(self.verdicts)

    @property
    def load(self) -> str:
        return "closed" if self.multiple is None else f"{self.multiple:g}x"

    def cells(self, peak_mb_per_s: float) -> list[str]:
        share = 100 * self.mb_per_s / peak_mb_per_s if self.mb_per_s is not None and peak_mb_per_s else None
        return [
            *(self.limit, self.producer, self.load, figure(self.mb_per_s, 1)),
            *map(figure, (share, self.p50_ms, self.p99_ms, self.light_p99_ms, self.operation_ms, self.smallest_isr)),
            *(self.elections, figure(self.memory_mib), figure(self.cpus, 2), figure(self.held_seconds, 1)),
            *(figure(self.failover_seconds, 2), figure(self.failover_at_rest_seconds, 2), "passed" if self.passed else "FAILED"),
        ]


def figure(value: float | None, decimals: int = 0) -> str:
    return "-" if value is None else f"{value:.{decimals}f}"


def print_table(rows: list[Row]) -> None:
    lines = [list(HEADINGS), ["-" * len(heading) for heading in HEADINGS]]
    lines += [row.cells(max(other.mb_per_s or 0 for other in rows if other.limit == row.limit)) for row in rows]

    for cells in lines:
        print("|", " | ".join(cell.rjust(len(heading)) for cell, heading in zip(cells, HEADINGS)), "|")
    print(LEGEND, flush=True)
