"""Measures passing and failing runs of three machines with large disks."""

from __future__ import annotations

from pathlib import Path

from rerun_project import Project

MACHINES = 3
SYSTEM = """[node.db]
count = {machines}
command = "exec /here/server large {mib}"
ready = "test -e lock"

[run]
time = "2s"
alarms = ["CORRUPT"]
disk-space = "{space}MiB"
faults = ["power-loss"]
without = ["aimed-faults"]
"""


def measure(programs: Path, out: Path, mib: int) -> None:
    print(f"{'run':8} {'command':8} {'seconds':>8} {'CPU s':>8} {'peak MiB':>9}")
    for name, flags, status in (("passing", ["-DFIXED"], 0), ("failing", [], 1)):
        project = Project([str(programs / "reenact")], out / name)
        project.build_server(*flags)
        project.write("system.toml", SYSTEM.format(machines=MACHINES, mib=mib, space=(MACHINES + 1) * mib))
        project.write("plan.toml", project.run("plan system.toml faults --seed 1", 0).output)
        saved = "target/reenact/faults-1.toml" if status else "plan.toml"
        lines = {
            "run system.toml faults --seed 1": status,
            f"report {saved} -o ../page.html": 0,
            f"replay {saved}": status,
        }
        for line, expected in lines.items():
            run = project.run(f"{line} --jobs 1 --run-timeout 20m", expected)
            figures = f"{run.seconds:8.1f} {run.cpu_seconds:8.1f} {run.memory_mib:9}"
            print(f"{name:8} {line.split()[0]:8} {figures}", flush=True)
