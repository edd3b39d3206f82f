"""Records the present costs as the budgets: `python -m tests.budgets`."""

import os
from pathlib import Path
from tempfile import TemporaryDirectory

HEADER = """\
# The Python calls and the messages between processes of one request; see docs/dev/testing.md.
# `python -m tests.budgets` writes this file. A commit that raises a number must say why.
"""


def main():
    os.environ["ATOLL_INTERPRETED"] = "1"  # before Atoll is loaded: compiled calls are invisible
    from tests.budgets.measurement import BUDGETS, measure_cluster, measure_node

    with TemporaryDirectory() as folder:
        measured = {"node": measure_node(Path(folder)), "cluster": measure_cluster()}
    text = HEADER
    for table, costs in measured.items():
        text += f"\n[{table}]\n"
        for name, cost in costs.items():
            text += f"{name} = {{ calls = {cost['calls']}, messages = {cost['messages']} }}\n"
    BUDGETS.write_text(text)
    print(text, end="")  # noqa: T201


if __name__ == "__main__":
    main()
