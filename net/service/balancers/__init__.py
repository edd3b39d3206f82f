"""Octavia's load balancers, with their listeners, pools and L7 rules."""
