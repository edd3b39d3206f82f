"""Clients for the object store. They use HTTP and the user's credentials, like any other client."""
