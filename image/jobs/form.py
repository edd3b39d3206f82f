"""Reads an image from an HTML form with one file, as browsers without JavaScript upload it."""

from __future__ import annotations

from dataclasses import dataclass

from atoll.failures import InvalidError
from atoll.http.form import FormError, FormReader, PartBegins, PartData, form_boundary
from atoll.jobs.job import Sink
from image.jobs.ingest import Source


@dataclass(slots=True)
class Form:
    """A multipart form that is being read.

    Attributes:
        content_type: the request's header, with the boundary.
        file_name: the name on the user's machine, known once the file has started.
    """

    content_type: str
    body: Source
    file_name: str = ""

    async def read(self, sink: Sink) -> None:
        """Pass the file's content to a sink. On cancel: a part of the body was consumed.

        Raises:
            InvalidError: the form is malformed, or does not have exactly one file.
        """
        is_in_file = False

        async def take(data: bytes | memoryview) -> None:
            nonlocal is_in_file
            for event in reader.feed(bytes(data)):
                if isinstance(event, PartBegins):
                    is_in_file = self._begin(event)
                elif isinstance(event, PartData) and is_in_file:
                    await sink(event.data)

        try:
            reader = FormReader(form_boundary(self.content_type.encode("latin-1")) or b"")
            await self.body(take)
            reader.close()
        except FormError as error:
            raise InvalidError(f"The form cannot be read: {error}.") from error
        if not self.file_name:
            raise InvalidError("Choose a file first.")

    def _begin(self, part: PartBegins) -> bool:
        if not part.filename:
            return False
        if self.file_name:
            raise InvalidError("An image is one file; the form has more.")
        self.file_name = part.filename.replace("%22", '"')  # as browsers write it
        return True
