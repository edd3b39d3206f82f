"""Actions of several steps. Each file has the transaction that asks for one, and its steps."""
