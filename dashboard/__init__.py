"""The web dashboard. It calls the cloud's public APIs with the signed-in user's token."""
