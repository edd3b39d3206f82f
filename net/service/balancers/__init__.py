"""Load balancers with their listeners, pools and rules, as Octavia has them."""
