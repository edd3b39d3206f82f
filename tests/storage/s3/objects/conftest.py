"""Lets the tests here import what lies beside this file."""
