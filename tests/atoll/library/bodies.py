"""What requests may contain."""

from pydantic import BaseModel, ConfigDict, Field

from atoll.web import enclosed


class Shelf(BaseModel):
    model_config = ConfigDict(extra="forbid")
    name: str = Field(min_length=1, max_length=64)
    room: int = 1


class NewShelf(BaseModel):
    shelf: Shelf


class BookChanges(BaseModel):
    model_config = ConfigDict(extra="allow")
    title: str = Field(default="", min_length=1, max_length=255)


class NewBook(BookChanges):
    title: str = Field(min_length=1, max_length=255)


class Place(BaseModel):
    model_config = ConfigDict(extra="forbid")
    shelf_id: str = Field(min_length=1, max_length=32)


Shelve = enclosed("shelve", Place)
TakeDown = enclosed("take-down", None)
