"""Network pages: map, networks, floating IPs, security groups and load balancers."""
