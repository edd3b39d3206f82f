"""The image service's operations: functions of one transaction, and the classes that move data."""
