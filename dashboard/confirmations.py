"""Asks before something is lost: what goes, what stays, and whether it can be undone."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from dashboard.apis import Query
from dashboard.formatting import called, count
from dashboard.page_context import PageContext, View


def question(names: Sequence[str], thing: str, text: str, verb: str = "Delete") -> View:
    """Return a question whose answer sends the same form again, with the field `sure`."""
    is_one = len(names) == 1
    what = names[0] if is_one else count(len(names), thing)
    return View("confirm.html", what=what, names=() if is_one else names, text=text, verb=verb)


@dataclass(frozen=True, slots=True)
class Deletion:
    """The action that deletes the ticked things.

    Attributes:
        thing: what each is called, and the field that has their ids.
        path: service and path of their list in its API.
        text: what goes with one, and what stays.
        done: the message afterwards.
        query: of the request that deletes one.
    """

    thing: str
    path: tuple[str, ...]
    text: str
    done: str = "Deleted"
    query: Query | None = None

    async def __call__(self, visit: PageContext) -> View | str:
        """Ask, or delete."""
        ids = visit.typed.getlist(self.thing)
        if ids and not visit.text("sure"):
            names = [called(await visit.one(*self.path, one)) for one in ids]
            return question(names, self.thing, self.text)
        await visit.each(ids, lambda one: visit.ask("DELETE", *self.path, one, query=self.query))
        return self.done if ids else ""
