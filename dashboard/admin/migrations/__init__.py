"""Schema migrations of the administrators' API."""
