"""Tables and progress displays of commands."""

import io
import sys

from atoll.console import progress, table_lines


class Terminal(io.StringIO):
    def isatty(self):
        return True


def test_a_table_aligns_wide_characters_and_numbers():
    rows = [("写真", 5), ("web", 1200), ("db", None)]
    assert table_lines(("NAME", "SIZE"), rows, right={"SIZE"}) == [
        "NAME  SIZE",
        "写真     5",
        "web   1200",
        "db       -",
    ]


def test_a_cell_is_neither_markup_nor_a_terminal_command_nor_wrapped():
    rows = [("[bold]a\x1b[2J\nb",), ("x " * 200 + "y",)]
    assert table_lines(("NAME",), rows)[1:] == ["[bold]a\\x1b[2J\\nb", "x " * 200 + "y"]


def test_progress_is_silent_without_a_terminal(capsys):
    with progress("Copying", 10) as bar:
        bar.advance(5)
    assert capsys.readouterr() == ("", "")


def test_progress_shows_its_text_and_amount_on_a_terminal(monkeypatch):
    monkeypatch.setattr(sys, "stderr", terminal := Terminal())
    monkeypatch.setenv("TERM", "xterm")
    with progress("Starting") as bar:
        bar.update("Copying [a]", total=10)
        bar.advance(5)
    assert "Copying [a]" in terminal.getvalue()
    assert "50%" in terminal.getvalue()
