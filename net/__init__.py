"""The network service: the Neutron and Octavia APIs, and an agent that configures each host."""
