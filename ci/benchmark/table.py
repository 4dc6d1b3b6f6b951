"""Collects the results, and prints them: a line for each at once, and a table with totals at the end."""

from __future__ import annotations

import statistics
from dataclasses import dataclass, field

from trial import Contender, Result, Seeds, Trial, Verdict

BUGS = (Verdict.FOUND, Verdict.MISSED, Verdict.UNPROVEN)
CONTROLS = (Verdict.PASSES, Verdict.FAILS)

# The results of one contender for one range of seeds, by name.
Column = dict[str, Result]


@dataclass
class Table:
    contenders: list[Contender]
    columns: dict[tuple[Seeds, Contender], Column] = field(default_factory=dict)

    def add(self, trial: Trial, result: Result) -> None:
        self.column(trial.seeds, trial.contender)[result.name] = result
        trial.say(f"{result.name}: {cell(result)}" + (f"; {result.remark}" if result.remark else ""))

    def column(self, seeds: Seeds, contender: Contender) -> Column:
        return self.columns.setdefault((seeds, contender), {})

    def is_bad(self) -> bool:
        return any(result.is_bad() for column in self.columns.values() for result in column.values())

    def text(self, names: list[str], ranges: list[Seeds]) -> str:
        """A table in Markdown. Each range has a column for each contender, and ratios refer to the first of these."""
        keys = [(seeds, contender) for seeds in ranges for contender in self.contenders]
        columns = [self.column(*key) for key in keys]
        rows = [["CPU time (runs)", *(f"{contender.letter} {seeds}" for seeds, contender in keys)]]
        rows += [[name, *(cell(column[name]) if name in column else "" for column in columns)] for name in names]
        sums = [totals(self.column(seeds, one), self.column(seeds, self.contenders[0])) for seeds, one in keys]
        rows += [[title, *(total[title] for total in sums)] for title in sums[0]]
        rows = [row for row in rows if any(row[1:])]
        widths = [max(map(len, cells)) for cells in zip(*rows)]
        rows.insert(1, ["-" * width for width in widths])
        return "".join(f"| {' | '.join(map(str.ljust, row, widths))} |\n" for row in rows)


def cell(result: Result) -> str:
    if result.verdict in (Verdict.ERROR, Verdict.SHOWN, Verdict.NOT_SHOWN, Verdict.UNPROVEN):
        return str(result.verdict.value)
    if result.verdict is Verdict.MEASURED:
        return f"{result.points} points in {result.cpu_seconds:.1f} s ({result.runs})"
    word = "MISSED" if result.verdict is Verdict.MISSED and result.is_required else result.verdict.value
    return f"{word} {result.cpu_seconds:.1f} s" + (f" ({result.runs})" if result.runs else "")


def totals(column: Column, first: Column) -> dict[str, str]:
    found, bugs, controls = having(column, Verdict.FOUND), having(column, *BUGS), having(column, *CONTROLS)

    def ratios(results: Column, *verdicts: Verdict) -> list[tuple[float, float]]:
        others = having(first, *verdicts) if column is not first else {}
        return [(results[name].cpu_seconds, others[name].cpu_seconds) for name in results if name in others]

    def seconds(results: Column) -> str:
        return f"{sum(result.cpu_seconds for result in results.values()):.1f} s" if results else ""

    finds, costs = ratios(found, Verdict.FOUND), ratios(controls, *CONTROLS)
    mean = f"{statistics.geometric_mean(own / other for own, other in finds):.2f} of {len(finds)}" if finds else ""
    cost = f"{sum(own for own, _ in costs) / sum(other for _, other in costs):.2f}" if costs else ""
    searched, plans = having(column, Verdict.FOUND, Verdict.MISSED), having(column, Verdict.SHOWN, Verdict.NOT_SHOWN)
    return {
        "plans that show their bug": f"{len(having(column, Verdict.SHOWN))} of {len(column)}" if plans else "",
        "bugs found": f"{len(found)} of {len(bugs)}" if searched else "",
        "sum of finds and misses": seconds(searched),
        "finds / A, geometric mean": mean,
        "controls that pass": f"{len(having(column, Verdict.PASSES))} of {len(controls)}" if controls else "",
        "sum of controls": seconds(controls),
        "controls / A": cost,
    }


def having(column: Column, *verdicts: Verdict) -> Column:
    return {name: result for name, result in column.items() if result.verdict in verdicts}
