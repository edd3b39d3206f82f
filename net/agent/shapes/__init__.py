"""Which shape a document asks for. All of this is pure."""
