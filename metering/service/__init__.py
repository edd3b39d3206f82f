"""Metering's logic, as functions of one transaction; no HTTP."""
