"""Computes the desired shape of a namespace from a document. No I/O."""
