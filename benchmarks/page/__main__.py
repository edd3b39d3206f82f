"""Renders the manual's page again without measuring; `make docs` runs this."""

from benchmarks.page.rendering import write_page
from benchmarks.page.results import PAGE

write_page(PAGE)
