"""The command `atoll reach`, a client of the API like any other."""
