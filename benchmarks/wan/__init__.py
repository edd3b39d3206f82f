"""Clusters whose links can delay and lose packets. They need a sandbox."""
