"""A small service, made as real ones are, for the tests of the chassis."""
