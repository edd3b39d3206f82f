"""Metering: records projects' usage in a signed ledger, behind Gnocchi's and Aodh's APIs."""
