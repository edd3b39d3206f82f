"""Keystone v3 over HTTP: one module per subject. `identity.declaration` combines them."""
