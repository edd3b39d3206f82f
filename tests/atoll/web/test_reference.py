"""The pages and the OpenAPI document that follow from a table of routes."""

from atoll.web.openapi import openapi
from atoll.web.reference import pages, reference
from tests.atoll.library.api import SERVICE


def test_each_operation_has_a_line_with_its_permission() -> None:
    page = reference("library", SERVICE)
    assert (
        "| `POST /v1/shelves` | Put up a shelf. Body up to 1,000 bytes. 60 a minute. | "
        "`library:create_shelf` | member@project |"
    ) in page
    assert page.count("\n| `") == len(SERVICE.routes)
    assert set(pages({"library": (5999, "tests.atoll.library.api:SERVICE")})) == {
        "library.md",
        "library.json",
    }


def test_the_document_says_what_an_operation_takes() -> None:
    document = openapi("library", SERVICE)
    create = document["paths"]["/v1/shelves"]["post"]
    reference = create["requestBody"]["content"]["application/json"]["schema"]["$ref"]
    schemas = document["components"]["schemas"]
    assert schemas[reference.rpartition("/")[2]]["required"] == ["shelf"]
    assert schemas["Shelf"]["properties"]["name"]["maxLength"] == 64
    assert document["paths"]["/v1"]["get"]["security"] == []
    show = document["paths"]["/v1/shelves/{shelf_id}"]["get"]
    assert [one["name"] for one in show["parameters"]] == ["shelf_id"]


def test_actions_share_a_path() -> None:
    assert "| `POST /v1/books/{book_id}/action#take-down` |" in reference("library", SERVICE)
    action = openapi("library", SERVICE)["paths"]["/v1/books/{book_id}/action"]["post"]
    assert len(action["requestBody"]["content"]["application/json"]["schema"]["oneOf"]) == 2
    assert action["summary"] == "Put a book on a shelf. Take a book from its shelf."
