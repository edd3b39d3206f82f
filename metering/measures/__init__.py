"""Time series arithmetic without I/O: times, rollups and expressions."""
