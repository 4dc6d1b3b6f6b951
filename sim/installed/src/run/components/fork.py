"""Runs a script, and leaves a server behind that starts further scripts by `fork`; see `forks.rs`.

The arguments are the number of the server, the file with its orders, and then those of Python.
"""

from __future__ import annotations

import _ast
import _signal
import atexit
import encodings.idna
import gc
import json
import os
import sys
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from types import CodeType, ModuleType

OWN = "/machine/python"
codes: dict[str, CodeType] = {}
status: int | None = None
# The variables that libraries have read while they were imported, with their values at that time.
imported: dict[str, str | None] = {}


class Watched(os._Environ):  # type: ignore
    def __getitem__(self, name: str) -> object:
        imported[name] = None
        imported[name] = super().__getitem__(name)
        return imported[name]


class Current:
    """Finds the module of the run, in place of the copy for editors."""

    @staticmethod
    def find_spec(name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        return PathFinder.find_spec(name, [OWN]) if name == "reenact" else None


def prepare(path: str) -> None:
    """Compiles a file of the user, and imports the libraries that it names before its first other statement."""
    if path in codes:
        return
    with open(path, "rb") as file:
        tree = compile(file.read(), path, "exec", _ast.PyCF_ONLY_AST, dont_inherit=True)
    assert isinstance(tree, _ast.Module)
    codes[path] = compile(tree, path, "exec", dont_inherit=True)
    for statement in tree.body:
        if isinstance(statement, _ast.Import):
            names = [alias.name for alias in statement.names]
        elif isinstance(statement, _ast.ImportFrom):
            names = [statement.module or ""]
        elif isinstance(statement, _ast.Expr) and isinstance(statement.value, _ast.Constant):
            continue
        else:
            return
        for name in names:
            local = os.path.join(OWN if name == "reenact" else os.path.dirname(path), name.partition(".")[0])
            if os.path.exists(f"{local}.py"):
                prepare(f"{local}.py")
            elif not os.path.exists(local):
                __import__(name)


def prepare_for(script: str, environment: dict[str, str]) -> None:
    os.environ.__class__ = Watched
    for path in [os.path.realpath(script)] + [f"{OWN}/reenact.py"] * ("REENACT_ORDERS" in environment):
        try:  # noqa: SIM105
            prepare(path)
        except BaseException:
            # The script meets the same error, and reports it.
            pass
    os.environ.__class__ = os._Environ
    gc.freeze()


def note(*numbers: int) -> None:
    with open("/machine/notes", "ab", buffering=0) as file:
        file.write(f"\0fork {' '.join(map(str, numbers))}\n".encode())


def serve(orders: str) -> None:
    """Returns only in a child, with its arguments and its variables."""
    _signal.pthread_sigmask(_signal.SIG_BLOCK, [_signal.SIGCHLD])
    children: dict[int, int] = {}
    with open(orders, "rb") as file:
        while True:
            for line in file:
                number, arguments, environment = json.loads(line)
                prepare_for(arguments[0], environment)
                child = os.fork()
                if child == 0:
                    note(number)
                    os.setsid()
                    _signal.pthread_sigmask(_signal.SIG_UNBLOCK, [_signal.SIGCHLD])
                    sys.argv = arguments
                    os.environ.clear()
                    os.environ.update(environment, PWD=os.getcwd())
                    return
                children[child] = number
            while children and (ended := os.waitpid(-1, os.WNOHANG))[0]:
                note(children.pop(ended[0]), ended[1])
            _signal.sigwait([_signal.SIGCHLD])


def run() -> None:
    """Runs `sys.argv` as Python does."""
    global status
    path = os.path.realpath(sys.argv[0])
    # A script may be missing, the threads of a library do not survive `fork`, and it may have read another value.
    has_threads = "threading" in sys.modules and sys.modules["threading"].active_count() > 1
    if path not in codes or has_threads or any(os.environ.get(name) != imported[name] for name in imported):
        os.execv(sys.executable, [sys.executable, *["-S"] * sys.flags.no_site, *sys.argv])
    sys.path.insert(0, os.path.dirname(path))
    sys.modules["__fork__"], main = sys.modules["__main__"], ModuleType("__main__")
    sys.modules["__main__"] = main
    main.__file__ = path
    try:
        exec(codes[path], vars(main))
        status = 0
    except Exception as error:
        error.__traceback__ = error.__traceback__ and error.__traceback__.tb_next
        sys.excepthook(type(error), error, error.__traceback__)
        status = 1


@atexit.register
def leave() -> None:
    """Python would free all libraries, and copy their pages for that. Only the user's modules have files to close."""
    if status is not None:
        for module in list(sys.modules.values()):
            if type(module) is ModuleType and vars(module).get("__file__") in codes:
                vars(module).clear()
        sys.stdout.flush()
        sys.stderr.flush()
        os._exit(status)


_, server, orders, *sys.argv = sys.argv
del sys.path[0]
sys.meta_path.insert(0, Current)
load = SourceFileLoader.get_code
SourceFileLoader.get_code = lambda self, fullname: codes.get(self.path) or load(self, fullname)  # type: ignore
prepare_for(sys.argv[0], dict(os.environ))
# The server is no child of the script, which may wait for all of its own.
if os.fork() != 0:
    os.wait()
elif os.fork() != 0:
    os._exit(0)
else:
    note(int(server))
    serve(orders)
run()
