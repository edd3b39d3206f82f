"""The dependencies of the C code point one way, between files and between folders."""

import re
from graphlib import CycleError, TopologicalSorter

import pytest

from tests.project.source_tree import ROOT

SOURCES = ROOT / "native" / "src"
_COMMENT = re.compile(r"/\*.*?\*/", re.DOTALL)
_DEFINITION = re.compile(r"^(?!static|typedef)\w[^;{}()=]*?(\w+)\([^;{}]*\)\n\{", re.MULTILINE)


def read_sources():
    paths = SOURCES.glob("*/*.[ch]")
    return {str(one.relative_to(SOURCES)): _COMMENT.sub("", one.read_text()) for one in paths}


def dependencies(sources):
    """Return for each file those that it includes, and those whose functions it names."""
    code = {name: text for name, text in sources.items() if name.endswith(".c")}
    homes = {one: name for name, text in code.items() for one in _DEFINITION.findall(text)}
    graph = {name: set(re.findall('#include "(.+)"', text)) for name, text in sources.items()}
    for name, text in code.items():
        graph[name] |= {homes[word] for word in re.findall(r"\w+", text) if word in homes} - {name}
    return graph


def find_cycle(graph):
    try:
        TopologicalSorter(graph).prepare()
    except CycleError as error:
        return error.args[1]
    return None


def test_no_files_depend_on_each_other():
    graph = dependencies(read_sources())
    assert "block/queue.c" in graph["block/channel.c"], "calls are no longer recognized"
    assert find_cycle(graph) is None


def test_no_folders_depend_on_each_other():
    folders = {}
    for name, used in dependencies(read_sources()).items():
        own = name.partition("/")[0]
        folders.setdefault(own, set()).update({one.partition("/")[0] for one in used} - {own})
    assert find_cycle(folders) is None


@pytest.mark.parametrize(("body", "has_cycle"), [("one();", True), ("", False)])
def test_a_circle_of_calls_is_found(body, has_cycle):
    sources = {
        "a/one.c": "void one(void)\n{\n    other(1, 2);\n}\n",
        "a/other.c": f"struct x *other(int a,\n    int b)\n{{\n    {body}\n}}\n",
    }
    assert (find_cycle(dependencies(sources)) is not None) == has_cycle
