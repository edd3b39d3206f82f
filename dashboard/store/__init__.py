"""Asks the object store as any client does: over HTTP, with the user's own token."""
