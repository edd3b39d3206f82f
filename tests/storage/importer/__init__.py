"""Tests of imports from other stores."""
