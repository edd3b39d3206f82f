"""Commands that act on all nodes: settings, rolling restarts, and master keys."""
