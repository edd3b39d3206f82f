"""The API of load balancers: Octavia v2."""
