"""Clients for the object store. They use HTTP and the user's token, like any other client."""
