"""Orchestration (Heat and CloudFormation): creates and updates cloud resources from templates."""
