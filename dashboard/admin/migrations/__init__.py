"""How the tables of the administrators' API are created and changed."""
