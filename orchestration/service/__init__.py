"""Transaction functions for stacks, resources and events, and the trusts that stacks act with."""
