"""CloudFormation's API. It manages the same stacks as Heat's API."""
