"""Heat's API. `orchestration.cloudformation` builds CloudFormation's API on it."""
