"""The log hides fields with names such as `key`, so a call that names one logs nothing useful."""

import ast

from atoll.log import is_secret
from tests.project.source_tree import sources


def test_no_logged_field_would_be_hidden():
    hidden = [
        f"{source.name}:{node.lineno}: {keyword.arg}"
        for source in sources()
        for node in source.nodes
        if isinstance(node, ast.Call) and isinstance(node.func, ast.Attribute)
        if isinstance(node.func.value, ast.Name) and node.func.value.id == "log"
        for keyword in node.keywords
        if keyword.arg and is_secret(keyword.arg)
    ]
    assert hidden == []
