"""Makes pytest and unittest run only some cases, or run them in another order.

`selection.rs` appends this file and a call of `arrange_cases` to `sitecustomize.py`, but only for plans that need it.
"""

import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any


def arrange_cases(names: "list[str]", seed: int) -> None:
    """Selects the cases with these names, or all if there are none. Shuffles them unless the seed is 0."""
    finder: Any = next(finder for finder in sys.meta_path if type(finder).__module__ == __name__)
    reporting_hooks = dict(finder.hooks)
    selected = set(names)
    # A case may start a runner of its own, which must stay as it is.
    is_outermost = iter([True])

    def rank(name: str) -> "list[bytes]":
        """Keeps the cases of a file or class together. Leaving out a case does not change the order of the others."""
        if not seed:
            return []
        from hashlib import sha256

        return [sha256(ascii((seed, part)).encode()).digest() for part in name.split("::")]

    def modify_items(items: "list[Any]") -> None:
        if next(is_outermost, False):
            kept = [item for item in items if not selected or item.nodeid in selected]
            items[:] = sorted(kept, key=lambda item: rank(item.nodeid))

    def first_name(test: "Any") -> str:
        if hasattr(test, "_tests"):
            return next((name + "/" for name in map(first_name, test) if name), "")
        return str(test.id())

    def arrange(test: "Any") -> bool:
        """Filters and sorts a suite in place. Returns whether to keep this suite or case."""
        if not hasattr(test, "_tests"):
            return not selected or test.id() in selected
        test._tests = list(filter(arrange, sorted(test, key=lambda child: rank(first_name(child)))))
        return bool(test._tests)

    def on_pytest(module: "Any") -> None:
        reporting_hooks["_pytest.config"](module)
        vars(sys.modules["reenact_cases"])["pytest_collection_modifyitems"] = modify_items

    def on_unittest(module: "Any") -> None:
        reporting_hooks["unittest.suite"](module)
        original = module.TestSuite.run

        def run(self: "Any", result: "Any", debug: bool = False) -> "Any":
            if next(is_outermost, False):
                arrange(self)
            return original(self, result, debug)

        module.TestSuite.run = run

    finder.hooks.update({"_pytest.config": on_pytest, "unittest.suite": on_unittest})
