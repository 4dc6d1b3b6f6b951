"""Lets pytest and unittest report each case to Reenact, and lets Python print its stacks if the test hangs.

Python imports this module at its start, because its directory comes first in `PYTHONPATH`. The first runner that
begins removes that entry again, so the programs that its cases start report nothing. `lines.rs` reads the events.
"""

from __future__ import annotations

import os
import sys

# Importing `typing` would slow each start.
TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any

DIRECTORY = os.path.dirname(__file__)
STACKS_SIGNAL, STACKS_DESCRIPTOR = 61, 251
APPEND = os.O_WRONLY | os.O_CREAT | os.O_APPEND


class Events:
    """Writes the events. Tests may replace the functions of `os`, so this class keeps the real ones."""

    def __init__(self) -> None:
        self.calls = (os.open, os.write, os.close, os.getpid)
        self.pid: int | None = None

    def begin(self) -> bool:
        """Returns whether this is the outermost runner."""
        if self.pid is not None:
            return False
        self.pid = os.getpid()
        paths = [path for path in os.environ.pop("PYTHONPATH", DIRECTORY).split(":") if path != DIRECTORY]
        if paths:
            os.environ["PYTHONPATH"] = ":".join(paths)
        self.write("begin")
        return True

    def end(self, is_cut_short: bool) -> None:
        if is_cut_short:
            self.write("stopped")
        self.pid = None

    def write(self, *fields: str) -> None:
        open_file, write, close, getpid = self.calls
        if getpid() != self.pid:
            return
        line = "\t".join(field.replace("\t", "\x1f").replace("\n", "\x1e") for field in fields) + "\n"
        try:
            descriptor = open_file(DIRECTORY + "/cases", APPEND, 0o666)
            write(descriptor, line.encode("utf-8", "backslashreplace"))
            close(descriptor)
        except OSError:
            # A case may have used up all descriptors. It then has no result, and so counts as no pass.
            pass


events = Events()


class Pytest:
    """The plugin of the outermost session."""

    def pytest_runtest_logstart(self, nodeid: str) -> None:
        events.write("start", nodeid)

    def pytest_runtest_logreport(self, report: Any) -> None:
        if report.failed or report.outcome == "rerun":
            # xdist makes up the report of a worker that has crashed, and knows no phase for it.
            events.write("crashed" if report.when == "???" else "failed", report.nodeid, str(report.longrepr))
        elif hasattr(report, "wasxfail"):
            # A subtest has a context, and its case may still pass.
            if not hasattr(report, "context"):
                events.write("tolerated", report.nodeid)
        elif report.skipped or report.when == "call":
            events.write(report.outcome, report.nodeid)

    def pytest_runtest_makereport(self, item: Any, call: Any) -> None:
        """A plugin that retries a case may never log the attempt that has failed."""
        if call.excinfo is not None and not call.excinfo.typename.startswith(("Skip", "XFailed")):
            events.write("tolerated", item.nodeid)

    def pytest_runtest_logfinish(self, nodeid: str) -> None:
        events.write("end", nodeid)

    def pytest_collectreport(self, report: Any) -> None:
        if not report.passed:
            events.write("group-failed" if report.failed else "skipped", report.nodeid, str(report.longrepr))

    def pytest_sessionfinish(self, session: Any) -> None:
        events.end(bool(session.shouldfail or session.shouldstop))


def pytest_configure(config: Any) -> None:
    if not hasattr(config, "workerinput") and events.begin():
        config.pluginmanager.register(Pytest())


def hook_pytest(config: Any) -> None:
    plugin: Any = type(sys)("reenact_cases", "PYTEST_DONT_REWRITE")
    plugin.pytest_configure = pytest_configure
    sys.modules[plugin.__name__] = plugin
    config.default_plugins = (*config.default_plugins, plugin.__name__)


def name_of(test: Any) -> str:
    """A subtest counts for its case. The failure of a fixture has an id such as `setUpClass (module.Class)`."""
    name = str(getattr(test, "test_case", test).id())
    for fixture in ("setUpClass (", "setUpModule (", "tearDownClass (", "tearDownModule ("):
        if name.startswith(fixture):
            return name[len(fixture) : -1]
    return name.replace("unittest.loader._FailedTest.", "")


def follow(result: Any, method: str, event: str) -> None:
    original = getattr(result, method, None)

    def report(test: Any, *more: Any) -> Any:
        if event != "failed" or not more:
            events.write(event, name_of(test))
        elif more[-1] is not None:
            import traceback

            is_group = type(test).__name__ in ("_ErrorHolder", "_FailedTest")
            events.write(
                "group-failed" if is_group else event, name_of(test), "".join(traceback.format_exception(*more[-1]))
            )
        return original(test, *more) if original else None

    if original:
        setattr(result, method, report)


def hook_unittest(module: Any) -> None:
    suite = module.TestSuite
    original = suite.run
    methods = {
        "start": ["startTest"],
        "end": ["stopTest"],
        "passed": ["addSuccess"],
        "skipped": ["addSkip"],
        "tolerated": ["addExpectedFailure"],
        "failed": ["addError", "addFailure", "addSubTest", "addUnexpectedSuccess"],
    }

    def run(self: Any, result: Any, debug: bool = False) -> Any:
        if not events.begin():
            return original(self, result, debug)
        for event, names in methods.items():
            for name in names:
                follow(result, name, event)
        try:
            return original(self, result, debug)
        finally:
            events.end(bool(getattr(result, "shouldStop", False)))

    suite.run = run


class Imports:
    """Lets the other finders find the core of a runner, and calls its hook when it is loaded."""

    def __init__(self) -> None:
        self.hooks: dict[str, Callable[[Any], None]] = {"_pytest.config": hook_pytest, "unittest.suite": hook_unittest}

    def find_spec(self, name: str, path: Any = None, target: Any = None) -> Any:
        hook = self.hooks.pop(name, None)
        if hook is None:
            return None
        from importlib.machinery import PathFinder, SourceFileLoader

        spec: Any = PathFinder.find_spec(name, path)
        if spec is None or type(spec.loader) is not SourceFileLoader:
            return None
        load = spec.loader.exec_module

        def exec_module(module: Any) -> None:
            load(module)
            try:
                hook(module)
            except AttributeError:
                # This release of the runner is built differently. Reenact then says that it saw only the exit status.
                return

        vars(spec.loader)["exec_module"] = exec_module
        return spec


def print_stacks_on_demand() -> None:
    import faulthandler

    # A low descriptor would change the numbers that the program gets.
    descriptor = os.open(DIRECTORY + "/stacks", APPEND, 0o666)
    try:
        faulthandler.register(STACKS_SIGNAL, os.dup2(descriptor, STACKS_DESCRIPTOR, inheritable=False))
    except OSError:
        # The process may not have so many descriptors.
        return
    finally:
        os.close(descriptor)


def import_the_real_module() -> None:
    sys.path[:] = [path for path in sys.path if path != DIRECTORY]
    own = sys.modules.pop(__name__)
    try:
        __import__(__name__)
    except ImportError as error:
        if error.name != __name__:
            raise
    finally:
        sys.modules.setdefault(__name__, own)


sys.meta_path.insert(0, Imports())
print_stacks_on_demand()
import_the_real_module()
