"""The resource types. Each manages its physical resources through the APIs of other services."""
