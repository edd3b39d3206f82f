"""Confirmation pages for destructive actions."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from dashboard.apis import Query
from dashboard.formatting import called, count
from dashboard.page_context import PageContext, View


def confirm(names: Sequence[str], noun: str, text: str, verb: str = "Delete") -> View:
    """Return a confirmation page that submits the same form again with the field `sure`."""
    is_one = len(names) == 1
    what = names[0] if is_one else count(len(names), noun)
    return View("confirm.html", what=what, names=() if is_one else names, text=text, verb=verb)


@dataclass(frozen=True, slots=True)
class Deletion:
    """A form handler that deletes the selected resources after confirmation.

    Attributes:
        field: the form field with the ids.
        path: the service, then the path of the collection in its API.
        text: the consequences, shown on the confirmation page.
        done: the status message afterwards.
        query: parameters for each DELETE request.
        noun: the resource type as users see it, if it differs from `field`.
    """

    field: str
    path: tuple[str, ...]
    text: str
    done: str = "Deleted"
    query: Query | None = None
    noun: str = ""

    async def __call__(self, context: PageContext) -> View | str:
        """Ask for confirmation or, once confirmed, delete."""
        ids = context.form.getlist(self.field)
        if ids and not context.text("sure"):
            names = [called(await context.get_one(*self.path, one)) for one in ids]
            return confirm(names, self.noun or self.field, self.text)
        await context.for_each(
            ids, lambda one: context.call("DELETE", *self.path, one, query=self.query)
        )
        return self.done if ids else ""
