"""The compute service's logic, independent of HTTP."""
