"""The administrators' API: `atoll status`, `atoll device` and the audit log over HTTP."""
