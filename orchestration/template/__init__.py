"""Parsing and evaluation of HOT and CloudFormation templates. No I/O."""
