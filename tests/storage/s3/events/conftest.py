"""Where events_steps lies."""
