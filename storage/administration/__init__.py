"""Commands that span all nodes, or both objects and volumes: health, recovery, settings, keys."""
